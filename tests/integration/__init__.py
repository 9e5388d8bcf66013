"""Tests of Mainstay's programs as real processes."""
