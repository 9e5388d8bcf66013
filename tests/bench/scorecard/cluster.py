"""The trials of an idle cluster and of a cluster that loses its leader."""

import functools
import signal
import time

from tests.harness import wait_until

from .candidate import quiet_client, revision_of, usage

WRITES_PER_SECOND = 500


def idle(candidate):
    with candidate.start(members=3) as server:
        # Members open the last connections to each other after five seconds.
        time.sleep(candidate.seconds(7))
        with usage(server) as used:
            time.sleep(candidate.seconds(5))
        yield (
            'An idle member',
            {
                'CPU time per second, µs': 1e6 * used['cpu_seconds'] / used['seconds'] / 3,
                'Memory, MB': used['anonymous_mb'],
            },
        )


def failover(candidate, load, how):
    with candidate.start(members=3) as server:
        candidate.settle(server)
        follower = next(member for member in server.members if member is not server.leader)

        def leader():
            return follower.call('maintenance/status', {}).get('leader')

        old = leader()
        # etcd holds the writes that it forwarded to the old leader for seconds, so the client does
        # not wait for them.
        with quiet_client(server, WRITES_PER_SECOND, follower, drain=0) as writes:
            server.leader.process.send_signal(how)
            wait_until(lambda: leader() not in (old, None), follower.log_tail, interval=0.1)
            resumed = revision_of(follower) + WRITES_PER_SECOND // 10
            wait_until(lambda: revision_of(follower) >= resumed, follower.log_tail, interval=0.1)
        yield load, {'Pause of writes, ms': writes['longest_gap_us'] / 1000}


FAILOVERS = [
    functools.partial(failover, load=f'The leader is {what} ({how.name})', how=how)
    for what, how in (
        ('killed', signal.SIGKILL),
        ('frozen', signal.SIGSTOP),
        ('stopped', signal.SIGTERM),
    )
]
