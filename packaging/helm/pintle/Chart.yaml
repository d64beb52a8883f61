apiVersion: v2
name: pintle
description: A cluster of pintle, which has the API, options and file formats of etcd 3.7
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, pintle, key-value]
