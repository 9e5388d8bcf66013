"""Base classes and the entry point for unittest scripts."""

import os
import sys
import unittest

from .cluster import Cluster
from .process import check_output, set_bin_dir


class TestCase(unittest.TestCase):
    """Creates clusters that are closed when the test ends."""

    cluster_flags = ()  # Flags for every member that the test class creates.

    def cluster(self, size, *flags):
        """Returns a new cluster whose members are not started yet."""
        return self.enterContext(Cluster(size, *self.cluster_flags, *flags))

    def member(self, *flags):
        """Starts a new single-member cluster and returns the member.

        The flags apply to this first startup only.
        """
        (member,) = self.cluster(1).members
        member.start(*flags)
        return member

    def member_from_snapshot(self, source, *flags):
        """Restores a snapshot file or a data directory into a new single-member cluster, and
        returns the running member.
        """
        (member,) = self.cluster(1).members
        check_output('mainstayutl', 'snapshot', 'restore', source, *member.identity_flags(), *flags)
        member.start()
        return member


class FastTestCase(TestCase):
    """For tests that need neither fsync nor expensive password hashes."""

    cluster_flags = ('--unsafe-no-fsync', '--bcrypt-cost=4')


def ignore_cloud_settings():
    """Keeps this machine's proxies, AWS settings and EC2 instance role away from all processes that
    the tests start.
    """
    for name in list(os.environ):
        if name.startswith('AWS_') or name.lower() in ('http_proxy', 'https_proxy', 'no_proxy'):
            del os.environ[name]
    os.environ.update(
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        AWS_EC2_METADATA_DISABLED='true',
    )


def main():
    """Runs the tests of a script whose command line is `SCRIPT BIN_DIR [unittest arguments]`."""
    if len(sys.argv) < 2:
        sys.exit(f'usage: tools/dev python {sys.argv[0]} BIN_DIR [TEST...]')
    set_bin_dir(sys.argv.pop(1))
    ignore_cloud_settings()
    unittest.main()
