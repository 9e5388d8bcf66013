"""Derives the figures of a steady run from its records, and draws its latency over time."""

import collections
import math
import statistics

from tests.bench.svg import BLACK, BLUE, GRAY, GRID, ORANGE, PLOT_HEIGHT, axis, image, line, text

from .plan import LIST_S, SAMPLE_S, Plan
from .verdict import compactions

# kubeload lists seven resources in turn, at even intervals. The pods are the third.
LISTED_RESOURCES, PODS_TURN = 7, 2
WIDTH, LEFT, PLOT_WIDTH, TOP, ROW, STRETCH = 780, 60, 700, 104, 214, 1.5
GREEN = '#1a7f37'


def quantile_ms(reports, name, share):
    """Returns a quantile of the histogram `name` over all `reports`, or None if it is empty."""
    counts = collections.Counter()
    for report in reports:
        counts.update(dict(report[f'{name}_buckets']))
    below = min(int(share * counts.total()), counts.total() - 1)
    for edge, count in sorted(counts.items()):
        if (below := below - count) < 0:
            return edge / 1000
    return None


def failure(run):
    """Returns sentences that say when and how the run failed, or None if it did not."""
    reports = [sample['load'] for sample in run['sample']]
    found = []
    if failing := [report for report in reports if report['retries']]:
        found.append(
            f'Requests first failed in the {SAMPLE_S} s before second {failing[0]["seconds"]:.0f}, '
            f'with the error "{failing[0]["error"]}".'
        )
    if refused := sum(report['failed'] for report in reports):
        found.append(f'{refused:,} requests got an error that the load generator does not retry.')
    if any(report['wrong'] for report in reports):
        found.append('A response or an event was wrong.')
    when = f'after {reports[-1]["seconds"]:.0f} s' if reports else 'before the measurement'
    if run['abort']:
        found.append(f'The run ended {when}, because {run["abort"][0]["reason"]}.')
    elif not run['end']:
        found.append(f'The run was interrupted {when}.')
    elif run['end'][0]['load_status'] != 0:
        found.append(
            f'The load generator gave up {when}, with {reports[-1]["unfinished"]:,} requests '
            'unanswered.'
        )
    return ' '.join(found) or None


def _lists(plan, reports):
    """Returns when each list began and ended, and whether it was of the pods.

    A list that has not finished ends with the last report.
    """
    step, end = LIST_S / plan.clock / plan.api_servers / LISTED_RESOURCES, reports[-1]['seconds']
    ended = {
        round(each['began'] / step): each['ended'] for report in reports for each in report['lists']
    }
    return [
        (
            round(turn * step, 1),
            round(ended.get(turn, end), 1),
            turn % LISTED_RESOURCES == PODS_TURN,
        )
        for turn in range(math.ceil(end / step))
    ]


def _figures(samples, lists, compacting):
    reports = [sample['load'] for sample in samples]
    starts = [0] + [report['seconds'] for report in reports]

    def overlapping(spans, wanted=True):
        return [
            report
            for start, report in zip(starts, reports, strict=False)
            if wanted == any(began < report['seconds'] and start < ended for began, ended in spans)
        ]

    def write_p99(some):
        return quantile_ms(some, 'write', 0.99)

    pod_lists = [(began, ended) for began, ended, of_pods in lists if of_pods]
    finished = [ended - began for began, ended in pod_lists if ended < round(starts[-1], 1)]
    calm = overlapping([each[:2] for each in lists] + compacting, wanted=False)
    used = [member for sample in samples for member in sample['members'] if member]
    cpu_seconds = samples[-1]['cpu_seconds']
    writes = sum(report['writes'] for report in reports)
    return {
        'Minutes measured': starts[-1] / 60,
        'Writes/s': writes / starts[-1],
        'Failed requests': sum(report['retries'] + report['failed'] for report in reports),
        'Write p50, ms': quantile_ms(reports, 'write', 0.5),
        'Write p99, ms': write_p99(reports),
        'Write p99 without lists and compactions, ms': write_p99(calm),
        'Write p99 during lists of all pods, ms': write_p99(overlapping(pod_lists)),
        'Write p99 during compactions, ms': write_p99(overlapping(compacting)),
        'Slowest write, ms': quantile_ms(reports, 'write', 1),
        'Read p99, ms': quantile_ms(reports, 'read', 0.99),
        'Watch p99, ms': quantile_ms(reports, 'event', 0.99),
        "The load generator's own delay, p99, ms": quantile_ms(reports, 'delay', 0.99),
        'Median list of all pods, s': statistics.median(finished) if finished else None,
        'CPU time per write, µs': 1e6 * cpu_seconds / writes if writes else None,
        'Memory per member, MB': max((member['memory'] / 1e6 for member in used), default=None),
        'Disk space with the WAL, MB': max((member['disk'] / 1e6 for member in used), default=None),
    }


def summary(run):
    """Returns the outcome, the figures and the points of the chart. All times are in seconds."""
    # The last sample of a completed run covers the final check of all objects, without any load.
    completed = run['end'] and run['end'][0]['load_status'] == 0
    samples = run['sample'][:-1] if completed else run['sample']
    reports = [sample['load'] for sample in samples]
    lists = _lists(Plan(**run['conditions'][0]['plan']), reports) if reports else []
    compacting = [(round(60 * began), round(60 * ended)) for began, ended in compactions(run)]
    return {
        'failure': failure(run),
        'figures': _figures(samples, lists, compacting) if reports else {},
        'lists': lists,
        'compactions': compacting,
        'latency': [
            (round(report['seconds']), report['write_p50_us'] / 1000, report['write_p99_us'] / 1000)
            for report in reports
            if report['writes']
        ],
    }


def _band(left, right, color, top=0, height=STRETCH * PLOT_HEIGHT, opacity=0.25):
    return (
        f'<rect x="{left:.0f}" y="{top:.0f}" width="{max(2, right - left):.0f}" '
        f'height="{height:.0f}" fill="{color}" opacity="{opacity}"/>'
    )


def _panel(name, result, latencies):
    minutes, bottom = result['plan']['minutes'], STRETCH * PLOT_HEIGHT
    ticks, y = axis(latencies, logarithmic=True)

    def x(seconds):
        return PLOT_WIDTH * min(1, seconds / 60 / minutes)

    yield text(0, -10, name, 'bold')
    for tick in ticks:
        height = STRETCH * y(tick)
        yield line([(0, height), (PLOT_WIDTH, height)], GRID)
        yield text(-6, height + 4, f'{tick:,g}', 'quiet', 'end')
    for minute in range(0, int(minutes) + 1, 1 + int(minutes) // 10):
        yield text(x(60 * minute), bottom + 18, str(minute or '0 min'), 'quiet', 'middle')
    for began, ended, of_pods in result['lists']:
        if of_pods:
            yield _band(x(began), x(ended), ORANGE)
        else:
            yield _band(x(began), x(ended), ORANGE, top=bottom - 6, height=6, opacity=1)
    for began, ended in result['compactions']:
        yield _band(x(began), x(ended), GREEN)
    for column, color in (1, GRAY), (2, BLUE):
        # A point has the time at which its interval ended.
        points = [(point[0] - SAMPLE_S / 2, point[column]) for point in result['latency']]
        yield line([(x(seconds), STRETCH * y(ms)) for seconds, ms in points], color, width=1.5)
    if result['failure']:
        end = x(60 * result['figures'].get('Minutes measured', 0))
        side, offset = ('start', 8) if end < PLOT_WIDTH / 2 else ('end', -8)
        yield line([(end, 0), (end, bottom)], BLACK, width=2)
        yield text(end + offset, 20, 'failed', 'bold', side)


def draw(results):
    """Returns an SVG image with a panel for each server in `results`."""
    plan = Plan(**next(iter(results.values()))['plan'])
    latencies = [ms for each in results.values() for point in each['latency'] for ms in point[1:]]
    parts = [
        line([(LEFT, 54), (LEFT + 14, 54)], BLUE, width=2),
        text(LEFT + 20, 58, 'p99 of 5 s', 'quiet'),
        line([(170, 54), (184, 54)], GRAY, width=2),
        text(190, 58, 'p50 of 5 s', 'quiet'),
        _band(280, 294, ORANGE, top=47, height=14),
        text(300, 58, 'list of all pods', 'quiet'),
        _band(418, 420, ORANGE, top=52, height=6, opacity=1),
        text(428, 58, 'other list', 'quiet'),
        _band(510, 524, GREEN, top=47, height=14),
        text(530, 58, 'compaction', 'quiet'),
    ]
    for row, (name, result) in enumerate(results.items()):
        parts += [
            f'<g transform="translate({LEFT},{TOP + row * ROW})">',
            *_panel(name, result, latencies or [1]),
            '</g>',
        ]
    title = f'Write latency in ms, with {plan.size * plan.nodes:,.0f} nodes and {plan.pods:,} pods'
    return image(title, WIDTH, TOP + ROW * len(results) - 30, parts)
