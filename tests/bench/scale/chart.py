"""Draws the figures of runs over time, with one column for each server."""

import itertools
import math

from tests.bench.svg import BLUE, GRID, ORANGE, PLOT_HEIGHT, axis, image, line, text

from .plan import SAMPLE_S, Plan
from .verdict import series, span

COLUMN, TOP, ROW, LEFT, PLOT_WIDTH = 390, 140, 156, 56, 316
LATENCY = 'Slowest leader-election write, ms'
MARKED = ('election', 'outage', 'join', 'backup')


def _figures(run):
    def sample_minute(renewal):
        return 60 * renewal['minute'] // SAMPLE_S * SAMPLE_S / 60

    slowest = [
        (minute, 1000 * max(renewal['seconds'] for renewal in renewals))
        for minute, renewals in itertools.groupby(run['renewal'], sample_minute)
    ]
    return {LATENCY: slowest} | series(run)


def _panel(run, title, points, all_values, minutes):
    def x(minute):
        return PLOT_WIDTH * min(1, minute / minutes)

    ticks, y = axis(all_values, logarithmic=title == LATENCY)
    yield text(0, -24 if title == LATENCY else -10, title, 'bold')
    for tick in ticks:
        label = text(-6, y(tick) + 4, f'{tick:,g}', 'quiet', 'end')
        yield line([(0, y(tick)), (PLOT_WIDTH, y(tick))], GRID) + label
    for minute in range(0, int(minutes) + 1, math.ceil(minutes / 6)):
        yield text(x(minute), PLOT_HEIGHT + 18, str(minute or '0 min'), 'quiet', 'middle')
    for incident in run['incident']:
        if incident['name'] in MARKED:
            left, right = map(x, span(incident))
            yield (
                f'<rect x="{left:.0f}" width="{max(2, right - left):.0f}" '
                f'height="{PLOT_HEIGHT}" fill="{ORANGE}" opacity="0.25"/>'
            )
            if title == LATENCY:
                yield text((left + right) / 2, -6, incident['name'], 'quiet', 'middle')
    yield line([(x(minute), y(value)) for minute, value in points], BLUE)


def draw(runs):
    """Returns an SVG image of `runs`, which maps the names of servers to their runs."""
    figures, parts = {name: _figures(run) for name, run in runs.items()}, []
    for column, (name, run) in enumerate(runs.items()):
        plan, left = Plan(**run['conditions'][0]['plan']), LEFT + column * COLUMN
        million_keys = figures[name]['Keys, millions'][0][1]
        factors = plan.factors().split(', ')
        parts += [
            text(left, 58, f'{name}, {million_keys:.3g} million keys', 'bold'),
            text(left, 76, ', '.join(factors[:3]), 'quiet'),
            text(left, 92, ', '.join(factors[3:]), 'quiet'),
        ]
        for row, (title, points) in enumerate(figures[name].items()):
            all_values = [value for each in figures.values() for _, value in each.get(title, [])]
            parts += [
                f'<g transform="translate({left},{TOP + row * ROW})">',
                *_panel(run, title, points, all_values, plan.minutes),
                '</g>',
            ]
    return image(
        f'Scale run, profile of {plan.nodes:,} nodes',
        len(runs) * COLUMN,
        TOP + ROW * max(map(len, figures.values())) - 24,
        parts,
    )
