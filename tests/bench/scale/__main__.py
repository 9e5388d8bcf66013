"""Replays a large Kubernetes cluster, by default through faults and maintenance.

See docs/dev/tests.md#the-scale-run.
"""

import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import sys
import time

from tests.bench.endurance.records import Records
from tests.bench.endurance.verdict import FEWEST_SAMPLES
from tests.bench.scorecard import pages as scorecard
from tests.bench.servers import Bench, say
from tests.harness import ROOT
from tests.harness.prepare import build_preset, prepare, run_or_exit

from . import pages, verdict
from .pages import ETCD, OURS
from .plan import ALONE, INCIDENTS, LARGEST, PROFILES, STEADY, THREADS, Plan
from .run import replay

QUICK = Plan(nodes=10_000, size=0.1, values=0.1, rate=1, clock=18)
# The defaults that depend on the kind of run. Sixteen minutes include the third compaction.
DEFAULTS = {
    INCIDENTS: {'nodes': 100_000, 'values': 0.02, 'rate': 0.1, 'minutes': 0},
    STEADY: {'nodes': 5_000, 'values': 1, 'rate': 1, 'minutes': 16},
    ALONE: {'nodes': 100_000, 'values': 0.02, 'rate': 1, 'minutes': 1},
    LARGEST: {'nodes': 100_000, 'values': 1, 'rate': 0.025, 'turnover': 0.025, 'minutes': 80},
    THREADS: {'nodes': 100_000, 'size': 0.003, 'values': 1, 'rate': 1, 'minutes': 50},
}
TXN_OPERATIONS_MAX = 128


def parse_options():
    parser = argparse.ArgumentParser(prog='tools/dev scale', description=__doc__)
    kinds = parser.add_mutually_exclusive_group()
    for kind, what in (
        (STEADY, 'run without incidents, by default 5,000 nodes without factors for 16 minutes'),
        (ALONE, 'time the compaction of --minutes of history (default: 1) on a single member'),
        (LARGEST, 'maintain a store of 32 GB, which includes --minutes of history (default: 80)'),
        (THREADS, "measure the leader's threads during --minutes of writes (default: 50)"),
    ):
        kinds.add_argument(f'--{kind}', dest='kind', action='store_const', const=kind, help=what)
    parser.set_defaults(kind=INCIDENTS, clock=1)
    parser.add_argument('--nodes', type=int, choices=PROFILES, help='the profile (default: 100000)')
    for name, what in (
        ('size', 'number of objects (default: 1, or 0.003 with --threads)'),
        ('values', 'size of the values (default: 0.02 with incidents or --alone, else 1)'),
        ('rate', 'rate of requests (default: 0.1, 0.025 with --largest, else 1)'),
        ('clock', 'speed of expiry, compactions and lists (default: 1)'),
        (
            'turnover',
            'number of Events that expire and are replaced (default: 1, or 0.025 with --largest)',
        ),
    ):
        parser.add_argument(f'--{name}', type=float, help=f'the factor for the {what}')
    parser.add_argument(
        '--minutes', type=float, help='the duration (default: until the leases have expired)'
    )
    parser.add_argument(
        '--quick',
        action='store_true',
        help='run 300,000 keys for four minutes, whatever the flags above say',
    )
    parser.add_argument(
        '--etcd',
        type=pathlib.Path,
        metavar='BINARY',
        help='afterward, make the same run with this etcd',
    )
    parser.add_argument('--only', choices=[OURS, ETCD], help='run and report only this server')
    parser.add_argument(
        '--publish',
        action='store_true',
        help="write the results into docs/benchmarks.md and the README's chart",
    )
    parser.add_argument(
        '--bin',
        type=pathlib.Path,
        help='a directory with the programs and the load generators (default: build them)',
    )
    parser.add_argument(
        '--out',
        type=pathlib.Path,
        default=ROOT / 'build/scale' / time.strftime('%Y%m%d-%H%M%S'),
        help=(
            'the directory for the data and the results; a run that it already has is only reported'
        ),
    )
    options = parser.parse_args()
    for name, default in ({'size': 1, 'turnover': 1} | DEFAULTS[options.kind]).items():
        if getattr(options, name) is None:
            setattr(options, name, default)
    if options.only == ETCD and not options.etcd:
        parser.error('--only etcd needs --etcd BINARY')
    if options.etcd and options.kind in (LARGEST, THREADS):
        parser.error(f'--{options.kind} measures only {OURS}')
    if min(options.size, options.values, options.rate) <= 0 or not 0 < options.turnover <= 1:
        parser.error('the factors must be positive, and --turnover must be at most 1')
    if not 1 <= options.turnover * options.clock / options.rate <= TXN_OPERATIONS_MAX:
        parser.error(
            f'the product of --clock and --turnover must be 1 to {TXN_OPERATIONS_MAX} times --rate'
        )
    return options


def measure(options, binary, plan, records):
    records.path.parent.mkdir(parents=True, exist_ok=True)
    if (free := shutil.disk_usage(options.out).free) < (needed := plan.free_bytes_needed()):
        sys.exit(
            f'the run may need {needed / 1e9:.0f} GB, but {free / 1e9:.0f} GB are free; '
            'change --out, or lower --values'
        )
    say(f'{plan}\nThe logs and the results go to {records.path.parent}.')
    # A host's OpenSSL settings can select a slower key exchange, and etcd ignores them.
    os.environ['OPENSSL_CONF'] = os.devnull
    with Bench(options.out, options.bin) as bench:
        replay(bench, binary.resolve(), plan, records)


def main():
    options = parse_options()
    if options.quick:
        plan = QUICK
    else:
        plan = Plan(
            **{field.name: getattr(options, field.name) for field in dataclasses.fields(Plan)}
        )
    if not options.bin:
        run_or_exit(ROOT / 'tools/dev', 'install_dependencies')
        options.bin = prepare(
            'building Mainstay', lambda: build_preset('release', 'programs', 'load', 'kubeload')
        )
    binaries = {OURS: options.bin / 'mainstay'}
    if options.etcd:
        binaries[ETCD] = options.etcd
    runs = {}
    for name in [options.only] if options.only else binaries:
        records = Records(options.out / name / 'records.jsonl')
        if not records.path.exists():
            measure(options, binaries[name], plan, records)
        run = runs[name] = records.read()
        if run['conditions'][0]['plan']['kind'] != INCIDENTS:
            print(pages.block({name: pages.result_of(run)}) + '\n', flush=True)
        elif len(run['sample']) < FEWEST_SAMPLES:
            sys.exit(f'{name} did not carry the load for a minute; lower --size or --rate')
        else:
            print(f'{name}\n{verdict.report(run)}\n', flush=True)
        if image := pages.draw(runs):
            (options.out / 'scale.svg').write_text(image)
    if options.publish:
        pages.publish(runs)
        scorecard.CHART.write_text(scorecard.draw_chart(json.loads(scorecard.RESULTS.read_text())))
    sys.exit(1 if OURS in runs and pages.result_of(runs[OURS])['failure'] else 0)


if __name__ == '__main__':
    main()
