"""Tests with earlier releases."""
