"""Tests of data directories and disk faults."""
