"""Compares the p99 latency of puts with one backup per minute against the p99 without backups.

Turns with and without backups alternate on one store. Each turn lasts one backup interval, so it includes one
complete backup, its verification, and WAL archiving. Exits with status 1 if the ratio of the median p99s exceeds 1.2.
"""
import argparse
import os
import re
import statistics
import sys
import tempfile

from tests.bench import report
from tests.bench.servers import Bench, common_options, say, wait_until

RATIO_MAX = 1.2
FIRST_BACKUP_SECONDS_MAX = 600


def gauges(server, name):
    pages = ''.join(server.get(member, '/metrics') for member in server.members)
    return [float(value) for value in re.findall(rf'(?m)^mainstay_backup_{name}\S* (.*)', pages)]


def total(server, name):
    return sum(gauges(server, name))


def backup_warnings(server):
    lines = (line for member in server.members for line in member.log().splitlines())
    return '\n'.join(line for line in lines if 'backup/' in line and '"level":"info"' not in line)


def backup_lease_has_settled(server):
    """A leader that gets the backup lease first hands it to a follower, which delays the next backup."""
    holders = [member for member in server.members if '\nmainstay_backup_on_duty 1' in server.get(member, '/metrics')]
    return len(holders) == 1 and (len(server.members) == 1 or holders != [server.leader]) and re.search(
        r'(?m)^mainstay_backup_successes_total [1-9]', server.get(holders[0], '/metrics'))


def run_turn(server, target, o, with_backups):
    os.environ.update(MAINSTAY_BACKUP_TO=f'file://{target}' if with_backups else '', MAINSTAY_BACKUP_EVERY=f'{o.every}s',
                      MAINSTAY_BACKUP_KEEP='1s', MAINSTAY_BACKUP_KEEP_LOG='1s')
    server.restart()
    if with_backups:
        wait_until(lambda: backup_lease_has_settled(server), lambda: 'no backup was made\n' + backup_warnings(server),
                   timeout=FIRST_BACKUP_SECONDS_MAX, interval=0.2)
    load = {'work': 'put', 'fill': 0, 'keys': o.keys, 'value_bytes': 1000, 'noise': 1, 'rate': o.rate}
    # This load warms up the server. It also times the turn to begin well before the next backup finishes, because a
    # backup under load takes longer than the first backup did.
    age = min(gauges(server, 'age_seconds')) if with_backups else o.every
    server.load(seconds=max(o.every / 6, o.every * 0.6 - age), **load)
    before = total(server, 'successes_total')
    writes = server.load(seconds=o.every, **load)
    made = total(server, 'successes_total') - before
    assert not total(server, 'failures_total'), 'a backup failed\n' + backup_warnings(server)
    assert (made > 0) == with_backups, 'no backup ended within the turn'
    say(f'{made:.0f} backups of {total(server, "size_bytes") / 1e6:.0f} MB in {total(server, "duration_seconds"):.1f} s: '
        f'p99 {writes["p99_us"] / 1000:.2f} ms')
    return writes


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('server', help='the server binary')
    parser.add_argument('--short', action='store_true', help='use a sixth of the interval and of the keys, and three turns')
    parser.add_argument('--turns', type=int, help='number of turns of each kind (default: 5)')
    parser.add_argument('--every', type=float, default=60, help='seconds between backups (default: 60)')
    parser.add_argument('--keys', type=int, default=200000, help='number of keys, with 1,000 bytes each (default: 200000)')
    parser.add_argument('--rate', type=float, default=1000, help='puts per second (default: 1000)')
    parser.add_argument('--members', type=int, default=3, help='number of members (default: 3)')
    common_options(parser)
    parser.add_argument('--target-dir', default='/dev/shm', help='the backup target, standing in for another machine (default: /dev/shm)')
    o = parser.parse_args()
    if o.short:
        o.every, o.keys = o.every / 6, o.keys // 6
    results = {False: [], True: []}
    with (tempfile.TemporaryDirectory(dir=o.target_dir) as target, Bench(o.dir, o.binaries) as bench,
          bench.start(o.server, o.members) as server):
        server.load(work='fill', keys=o.keys, value_bytes=1000, noise=1)
        server.settle()
        for turn in range(o.turns or (3 if o.short else 5)):
            for with_backups in sorted(results, reverse=turn % 2 == 1):
                results[with_backups].append(run_turn(server, os.path.abspath(target), o, with_backups))
    medians = {kind: [statistics.median(run[name] for run in runs) / 1000 for name in ('p50_us', 'p99_us', 'p999_us')]
               for kind, runs in results.items()}
    print(report.table(['backups', 'p50 ms', 'p99 ms', 'p99.9 ms'],
                       [[f'every {o.every:g} s' if kind else 'none', *map(report.number, row)] for kind, row in medians.items()]))
    ratio = medians[True][1] / medians[False][1]
    print(f'\nThe ratio of the p99s is {ratio:.2f}, and must be at most {RATIO_MAX}.')
    sys.exit(ratio > RATIO_MAX)


if __name__ == '__main__':
    main()
