---
namespace: pintle
name: etcd
version: 0.1.0
readme: README.md
authors: [The pintle authors]
description: Tries pintle in a running cluster of etcd, and puts etcd back.
license: [Apache-2.0]
tags: [database, infrastructure]
build_ignore: [.ansible, .ansible-lint]
