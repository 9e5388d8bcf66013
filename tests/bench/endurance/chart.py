"""Draws each figure of a run over time."""

import math

from tests.bench.svg import BLACK, BLUE, GRAY, GRID, ORANGE, PLOT_HEIGHT, axis, image, line, text

from .records import STEADY
from .verdict import FIGURES, WARM_UP, WINDOWS, Figure, floors, outcome

WIDTH, TOP, ROW, LEFT, PLOT_WIDTH = 780, 96, 160, 56, 316
LEGEND = [
    (16, BLUE, 'The member that is never restarted'),
    (290, GRAY, 'The other members'),
    (465, BLACK, 'Floor of a window'),
    (630, ORANGE, 'Fault'),
]
CONTROL = Figure(
    'Control p50, ms',
    lambda sample, _: sample['control'] and sample['control']['p50_us'] / 1000,
    control='p50_us',
)


def _panel(run, figure):
    samples = run['sample']
    minutes = max(1, samples[-1]['minute'])
    names = sorted(samples[0]['members'], key=STEADY.__eq__) if figure.per_member else [STEADY]
    series = {
        name: [
            (PLOT_WIDTH * sample['minute'] / minutes, value)
            for sample, value in figure.points(samples, name)
        ]
        for name in names
    }
    ticks, y = axis(
        [value for points in series.values() for _, value in points],
        logarithmic=bool(figure.control),
    )
    yield text(0, -10, figure.title, 'bold')
    remark = 'the machine' if figure is CONTROL else outcome(run, figure)
    yield text(PLOT_WIDTH, -10, remark, 'quiet', 'end')
    for tick in ticks:
        label = text(-6, y(tick) + 4, f'{tick:,g}', 'quiet', 'end')
        yield line([(0, y(tick)), (PLOT_WIDTH, y(tick))], GRID) + label
    for minute in range(0, round(minutes) + 1, math.ceil(round(minutes) / 6)):
        x = PLOT_WIDTH * minute / minutes
        yield text(x, PLOT_HEIGHT + 20, str(minute or '0 min'), 'quiet', 'middle')
    marks = ''.join(
        f'M{PLOT_WIDTH * fault["minute"] / minutes:.1f},{PLOT_HEIGHT + 1}v4'
        for fault in run['fault']
    )
    yield f'<path d="{marks}" stroke="{ORANGE}"/>'
    for name, points in series.items():
        yield line([(x, y(value)) for x, value in points], BLUE if name == STEADY else GRAY)
    end = series[STEADY][-1][0]
    length = end * (1 - WARM_UP) / WINDOWS
    for i, floor in enumerate(floors(figure.values(samples))):
        x = end * WARM_UP + i * length
        yield line([(x + 2, y(floor)), (x + length - 2, y(floor))], BLACK, 2)


def draw(run):
    """Returns an SVG image with a panel for each figure and one for the control."""
    parts = [
        line([(x, 48), (x + 16, 48)], color, 3) + text(x + 22, 52, words, 'quiet')
        for x, color, words in LEGEND
    ]
    panels = [*FIGURES, CONTROL]
    for i, figure in enumerate(panels):
        parts += [
            f'<g transform="translate({LEFT + i % 2 * WIDTH // 2},{TOP + i // 2 * ROW})">',
            *_panel(run, figure),
            '</g>',
        ]
    minutes, rate = run['sample'][-1]['minute'], run['start'][0]['rate']
    title = f'{minutes:.0f} minutes at {rate:,} writes a second, with {len(run["fault"])} faults'
    return image(title, WIDTH, TOP + ROW * math.ceil(len(panels) / 2) - 24, parts)
