"""Tests under kubeadm and real kubelets."""
