"""Draws each figure of a run over time."""
import math

from tests.bench.svg import image, text

from .records import STEADY
from .verdict import FIGURES, WARM_UP, WINDOWS, Figure, floors, outcome

WIDTH, TOP, ROW, LEFT, PLOT_WIDTH, PLOT_HEIGHT = 780, 96, 160, 56, 316, 100
BLUE, GRAY, BLACK, ORANGE, GRID = '#0969da', '#c3cad2', '#1f2328', '#c4622d', '#e4e8ec'
LEGEND = [(16, BLUE, 'The member that is never restarted'), (290, GRAY, 'The other members'), (465, BLACK, 'Floor of a window'),
          (630, ORANGE, 'Fault')]
CONTROL = Figure('Control p50, ms', lambda sample, _: sample['control'] and sample['control']['p50_us'] / 1000, control='p50_us')


def _line(points, color, width=1):
    path = ' '.join(f'{x:.1f},{y:.0f}' for x, y in points)
    return f'<polyline points="{path}" fill="none" stroke="{color}" stroke-width="{width}" stroke-linejoin="round"/>'


def _axis(values, logarithmic):
    """Returns round ticks that enclose the values, and a function from a value to its distance from the top."""
    if logarithmic:
        low, high = math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 1
        return [10 ** power for power in range(low, high + 1)], lambda value: PLOT_HEIGHT * (high - math.log10(value)) / (high - low)
    most = max(1, *values)
    top = next(top for factor in (2, 3, 4, 6, 8, 10) if (top := factor * 10 ** math.floor(math.log10(most))) >= most)
    return [0, top / 2, top], lambda value: PLOT_HEIGHT * (1 - value / top)


def _panel(run, figure):
    samples = run['sample']
    minutes = max(1, samples[-1]['minute'])
    names = sorted(samples[0]['members'], key=STEADY.__eq__) if figure.per_member else [STEADY]
    series = {name: [(PLOT_WIDTH * sample['minute'] / minutes, value) for sample, value in figure.points(samples, name)] for name in names}
    ticks, y = _axis([value for points in series.values() for _, value in points], logarithmic=bool(figure.control))
    yield text(0, -10, figure.title, 'bold')
    yield text(PLOT_WIDTH, -10, 'the machine' if figure is CONTROL else outcome(run, figure), 'quiet', 'end')
    for tick in ticks:
        yield _line([(0, y(tick)), (PLOT_WIDTH, y(tick))], GRID) + text(-6, y(tick) + 4, f'{tick:,g}', 'quiet', 'end')
    for minute in range(0, round(minutes) + 1, math.ceil(round(minutes) / 6)):
        yield text(PLOT_WIDTH * minute / minutes, PLOT_HEIGHT + 20, str(minute or '0 min'), 'quiet', 'middle')
    marks = ''.join(f'M{PLOT_WIDTH * fault["minute"] / minutes:.1f},{PLOT_HEIGHT + 1}v4' for fault in run['fault'])
    yield f'<path d="{marks}" stroke="{ORANGE}"/>'
    for name, points in series.items():
        yield _line([(x, y(value)) for x, value in points], BLUE if name == STEADY else GRAY)
    end = series[STEADY][-1][0]
    length = end * (1 - WARM_UP) / WINDOWS
    for i, floor in enumerate(floors(figure.values(samples))):
        x = end * WARM_UP + i * length
        yield _line([(x + 2, y(floor)), (x + length - 2, y(floor))], BLACK, 2)


def draw(run):
    """Returns an SVG image with a panel for each figure and one for the control."""
    parts = [_line([(x, 48), (x + 16, 48)], color, 3) + text(x + 22, 52, words, 'quiet') for x, color, words in LEGEND]
    panels = [*FIGURES, CONTROL]
    for i, figure in enumerate(panels):
        parts += [f'<g transform="translate({LEFT + i % 2 * WIDTH // 2},{TOP + i // 2 * ROW})">', *_panel(run, figure), '</g>']
    start = run['start'][0]
    title = f'{run["sample"][-1]["minute"]:.0f} minutes at {start["rate"]:,} writes a second, with {len(run["fault"])} faults'
    return image(title, WIDTH, TOP + ROW * math.ceil(len(panels) / 2) - 24, parts)
