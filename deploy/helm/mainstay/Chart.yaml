apiVersion: v2
name: mainstay
description: A replicated key-value store that is compatible with etcd
type: application
version: 0.6.0
# This is also the default tag of the image.
appVersion: 3.7.4-mainstay.0.6.0
kubeVersion: ">=1.27.0-0"
keywords: [etcd, key-value, raft]
