"""Starts real members and other processes for the Python tests and benchmarks.

See tests/harness/README.md.
"""

from .cluster import (
    ALL_KEYS,
    READY,
    Cluster,
    Member,
    encode,
    http_get,
    paused,
    post_on,
    self_signed_certificate,
    start_together,
    tls_context,
)
from .process import ROOT, TIMEOUT_S, Process, binary, check_output, run, set_bin_dir, wait_until
from .testcase import FastTestCase, TestCase, ignore_cloud_settings, main

__all__ = [
    'ALL_KEYS',
    'READY',
    'ROOT',
    'TIMEOUT_S',
    'Cluster',
    'FastTestCase',
    'Member',
    'Process',
    'TestCase',
    'binary',
    'check_output',
    'encode',
    'http_get',
    'ignore_cloud_settings',
    'main',
    'paused',
    'post_on',
    'run',
    'self_signed_certificate',
    'set_bin_dir',
    'start_together',
    'tls_context',
    'wait_until',
]
