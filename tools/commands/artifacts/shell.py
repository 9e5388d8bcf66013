"""Runs the commands that build the artifacts."""

import pathlib
import shlex
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]  # The root of the repository.


def run_or_exit(*command, **options):
    """Runs a command and returns its output. If the command fails, prints the output and exits."""
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if done.returncode != 0:
        sys.exit(f'{done.stdout}{done.stderr}This command failed: {shlex.join(map(str, command))}')
    return done.stdout
