apiVersion: v2
name: coordd
description: A cluster of coordd, a coordination store with the API of etcd
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.27.0-0"
