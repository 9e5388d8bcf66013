"""The runner of Kubernetes' storage tests."""
