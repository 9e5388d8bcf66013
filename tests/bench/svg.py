"""The parts that the charts of the benchmarks share."""

import html
import math

BLUE, GRAY, BLACK, ORANGE, GRID = '#0969da', '#c3cad2', '#1f2328', '#c4622d', '#e4e8ec'
PLOT_HEIGHT = 100
STYLE = (
    '<style>text { font: 14px sans-serif; fill: #1f2328 } '
    '.quiet { font-size: 12px; fill: #59636e } '
    '.bold { font-weight: bold }</style>'
)


def text(x, y, words, style='', anchor='start'):
    return (
        f'<text x="{x:.0f}" y="{y:.0f}" class="{style}" text-anchor="{anchor}">'
        f'{html.escape(words)}</text>'
    )


def line(points, color, width=1):
    path = ' '.join(f'{x:.1f},{y:.0f}' for x, y in points)
    return (
        f'<polyline points="{path}" fill="none" stroke="{color}" stroke-width="{width}" '
        'stroke-linejoin="round"/>'
    )


def axis(values, logarithmic):
    """Returns round ticks that enclose the values, and a function from a value to its distance from
    the top.
    """
    if logarithmic:
        low, high = math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 1
        ticks = [10**power for power in range(low, high + 1)]
        return ticks, lambda value: PLOT_HEIGHT * (high - math.log10(value)) / (high - low)
    most = max(values) or 1
    magnitude = 10 ** math.floor(math.log10(most))
    top = next(factor * magnitude for factor in (2, 3, 4, 6, 8, 10) if factor * magnitude >= most)
    return [0, top / 2, top], lambda value: PLOT_HEIGHT * (1 - value / top)


def image(title, width, height, parts):
    """Returns an SVG image with a white background, a heading and the elements `parts`."""
    return '\n'.join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
            f'width="{width}" height="{height}" role="img">',
            f'<title>{title}</title>',
            STYLE,
            f'<rect fill="#ffffff" width="{width}" height="{height}"/>',
            text(16, 28, title, 'bold'),
            *parts,
            '</svg>',
            '',
        ]
    )
