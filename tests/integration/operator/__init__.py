"""Tests of what an operator does and sees."""
