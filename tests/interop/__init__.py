"""The runner of `tools/dev interop`, and tests that need a real etcd."""
