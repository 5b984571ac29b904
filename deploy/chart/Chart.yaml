apiVersion: v2
name: kotoba-cluster
description: A KotobaDB Cluster of three or more nodes
type: application
version: 0.3.0
appVersion: 0.3.0
