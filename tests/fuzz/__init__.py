"""The runner of the fuzzers."""
