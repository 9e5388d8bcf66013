"""The endurance run. See docs/internals/testing.md.

run.py drives the cluster and writes records. verdict.py and chart.py need only those records.
"""
