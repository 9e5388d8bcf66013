"""The Python tests and benchmarks.

Run one with `tools/dev python FILE`. See tests/harness/README.md.
"""
