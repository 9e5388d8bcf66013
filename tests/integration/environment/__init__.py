"""Tests in unusual environments."""
