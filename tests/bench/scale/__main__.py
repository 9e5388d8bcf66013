"""Replays a very large Kubernetes cluster through faults and maintenance.

See docs/internals/scale-run.md.
"""

import argparse
import dataclasses
import pathlib
import shutil
import sys
import time
import traceback

from tests.bench.endurance.records import Records
from tests.bench.endurance.verdict import FEWEST_SAMPLES
from tests.bench.servers import Bench, say
from tests.harness import ROOT
from tests.harness.prepare import build_preset, prepare, run_or_exit

from . import chart, verdict
from .plan import PROFILES, Plan
from .run import replay

OURS, ETCD = 'Mainstay', 'etcd'
QUICK = Plan(nodes=10_000, size=0.1, values=0.1, rate=1, clock=18)
TXN_OPERATIONS_MAX = 128


def parse_options():
    parser = argparse.ArgumentParser(prog='tools/dev scale', description=__doc__)
    parser.add_argument(
        '--nodes',
        type=int,
        choices=PROFILES,
        default=100_000,
        help='the profile (default: %(default)s)',
    )
    for name, default, what in (
        ('size', 1, 'number of objects'),
        ('values', 0.02, 'size of the values'),
        ('rate', 0.1, 'rate of requests'),
        ('clock', 1, 'speed of expiry, compactions and lists'),
        ('turnover', 1, 'number of Events that expire and are replaced'),
    ):
        parser.add_argument(
            f'--{name}',
            type=float,
            default=default,
            help=f'the factor for the {what} (default: %(default)s)',
        )
    parser.add_argument(
        '--minutes',
        type=float,
        default=0,
        help='the duration (default: until the leases have expired)',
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
    if min(options.size, options.values, options.rate) <= 0 or not 0 < options.turnover <= 1:
        parser.error('the factors must be positive, and --turnover must be at most 1')
    if not 1 <= options.turnover * options.clock / options.rate <= TXN_OPERATIONS_MAX:
        parser.error(
            f'the product of --clock and --turnover must be 1 to {TXN_OPERATIONS_MAX} times --rate'
        )
    return options


def measure(options, binary, plan, records):
    records.path.parent.mkdir(parents=True, exist_ok=True)
    if (free := shutil.disk_usage(options.out).free) < plan.disk_bytes():
        sys.exit(
            f'the run may need {plan.disk_bytes() / 1e9:.0f} GB, but {free / 1e9:.0f} GB are free; '
            'change --out, or lower --values'
        )
    say(f'{plan}\nThe logs and the results go to {records.path.parent}.')
    with Bench(options.out, options.bin) as bench:
        try:
            replay(bench, binary.resolve(), plan, records)
        except (AssertionError, OSError, RuntimeError):
            # The verdict says that the run has not finished, and the chart shows how far it came.
            traceback.print_exc()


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
    for name, binary in binaries.items():
        records = Records(options.out / name / 'records.jsonl')
        if not records.path.exists():
            measure(options, binary, plan, records)
        if not records.path.exists() or len((run := records.read())['sample']) < FEWEST_SAMPLES:
            sys.exit(f'{name} did not carry the load for a minute; lower --size or --rate')
        runs[name] = run
        print(f'{name}\n{verdict.report(run)}\n', flush=True)
        (options.out / 'scale.svg').write_text(chart.draw(runs))
    sys.exit(1 if verdict.failures(runs[OURS]) else 0)


if __name__ == '__main__':
    main()
