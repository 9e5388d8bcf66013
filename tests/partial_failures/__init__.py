"""The runner of `tools/dev partial_failures`."""
