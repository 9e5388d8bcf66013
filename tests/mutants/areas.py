"""The parts of the source from which mutants are drawn, and the tests that count for each."""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Area:
    """`libraries` maps each mutated directory, with those below it, to that of its library.

    `tests` names tests of ctest, and steps of `tools/dev interop` with the prefix `interop_`. They
    are ordered roughly by the CPU time that they need for one catch.
    """

    libraries: dict
    tests: tuple

    def directory_of(self, path):
        """Returns the mutated directory that contains the file `path`, or None."""
        return next((one for one in self.libraries if path.startswith(f'{one}/')), None)


# Most cases of these tests take milliseconds, so they get a short time limit.
FAST_TESTS = ('raft_test', 'raft_golden_test', 'wal_test', 'mvcc_test', 'repair_test')

AREAS = {
    'core': Area(
        {one: one for one in ('src/raft', 'src/store/wal', 'src/store/mvcc', 'src/member/repair')},
        (
            *FAST_TESTS,
            'server_parts_test',
            'wal_test_slow',
            'mvcc_test_slow',
            'server_member_test',
            'server_boot_test',
            'watch_test',
            'wire_property_test',
            'snapshot_property_test',
            'raft_property_test',
            'mvcc_property_test',
            'rpc_integration_test',
            'sim_cluster_test',
            'sim_recovery_of_3',
            'sim_recovery_of_2',
            'sim_recovery_of_5',
            'operator_usage',
            'operator_history',
            'operator_large_requests',
            'disk_split',
            'disk_faults',
            'operator_quorum_loss',
            'disk_read_errors',
            'sim_swarm',
            'sim_progress',
        ),
    ),
    'past': Area(
        {one: one for one in ('src/undo', 'src/history', 'src/shadow')}
        | {'src/backup/restore': 'src/backup'},
        (
            'undo_test',
            'backup_test',
            'shadow_parts_test',
            'cli_test',
            'operator_history',
            'backup_revert',
            'backup_undo',
            'backup_undelete',
            'backup_past',
            'backup_commands',
            'backup_restore',
            'backup_copy',
            'backup_proof',
            'backup_directory',
            'operator_console',
            'interop_shadow',
            'interop_stories',
        ),
    ),
}
