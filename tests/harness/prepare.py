"""Installs and builds what a test tier needs.

Each function exits with an explanation if it fails.
"""

import shlex
import subprocess
import sys
import time

from .process import ROOT

# The exit status of a tier that cannot run on this machine. Its last line of output says what is
# missing.
CANNOT_RUN = 77


def cannot_run(reason):
    """Exits with the status CANNOT_RUN. `reason` names what is missing and how to get it."""
    print(f'cannot run: {reason}', flush=True)
    sys.exit(CANNOT_RUN)


def run_or_exit(*command, **options):
    """Runs a command of the preparation and returns its output.

    If the command fails, prints the output and exits.
    """
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if done.returncode != 0:
        sys.exit(f'{done.stdout}{done.stderr}This command failed: {shlex.join(map(str, command))}')
    return done.stdout


def prepare(what, function):
    """Calls `function` and returns its result.

    Prints `what` before the call, and the duration after it.
    """
    began = time.monotonic()
    print(f'== {what}', flush=True)
    result = function()
    print(f'   finished in {time.monotonic() - began:.0f} s', flush=True)
    return result


def build_preset(preset, *targets):
    """Builds the targets with a CMake preset, and returns the directory of the binaries."""
    build = ROOT / 'build' / preset
    run_or_exit('cmake', '--preset', preset, cwd=ROOT)
    run_or_exit('cmake', '--build', build, '--target', *targets)
    return build / 'bin'
