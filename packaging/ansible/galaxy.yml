---
namespace: pintle
name: etcd
version: 0.2.0
readme: README.md
authors: [The pintle authors]
description: Deploys a secure cluster of pintle, or tries pintle in a running cluster of etcd.
license: [Apache-2.0]
tags: [database, infrastructure]
build_ignore: [.ansible, .ansible-lint]
