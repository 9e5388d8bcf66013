"""Tests that use failpoints."""
