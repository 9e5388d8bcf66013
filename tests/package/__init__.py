"""Tests of the packages and of what they contain."""
