"""The runner of etcd's robustness suite."""
