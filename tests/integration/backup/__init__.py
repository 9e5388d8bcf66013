"""Tests of backups and of the commands that read them."""
