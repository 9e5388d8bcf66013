"""Tests under a real kube-apiserver."""
