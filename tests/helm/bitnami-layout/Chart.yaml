apiVersion: v2
name: etcd
description: Runs etcd with the names, labels, paths and user ID of Bitnami's chart
version: 1.0.0
