"""Tables in docs/performance.md between two marker comments, and pictures beside it."""
import html
import math
import pathlib
import re


def number(value):
    """Three digits that matter, with thousands apart."""
    if value is None:
        return '–'
    if value == 0 or abs(value) >= 100:
        return f'{value:,.0f}'
    return f'{value:.{max(0, 2 - math.floor(math.log10(abs(value))))}f}'


def table(header, rows):
    """A Markdown table of rows of texts, its columns padded so that a terminal shows it well."""
    widths = [max(len(row[i]) for row in [header, *rows]) for i in range(len(header))]
    lines = ['| ' + ' | '.join(cell.ljust(width) for cell, width in zip(row, widths)) + ' |' for row in [header, *rows]]
    lines.insert(1, '|' + '|'.join('-' * (width + 2) for width in widths) + '|')
    return '\n'.join(lines)


def find_table(path, marker):
    """The text up to the table at `marker`, its header and lines, and the text from its end on."""
    text = pathlib.Path(path).read_text()
    begin, end = f'<!-- {marker} -->\n', f'<!-- end of {marker} -->'
    if begin not in text or end not in text:
        raise RuntimeError(f'{path} has no lines "{begin.strip()}" and "{end}"')
    before, rest = text.split(begin, 1)
    old, after = rest.split(end, 1)
    lines = [[cell.strip() for cell in line.strip('|').split('|')] for line in old.strip().splitlines()]
    return before + begin, lines[0] if lines else [], lines[2:], end + after


def update_table(path, marker, header, rows, order):
    """Replaces the lines of the table at `marker` whose first cell is among `rows`, and keeps the others that `order`
    still names. Returns the lines of the whole table."""
    before, _, kept, after = find_table(path, marker)
    new = {row[0] for row in rows}
    kept = [row for row in kept if row[0] not in new and row[0] in order and len(row) == len(header)]
    merged = sorted([*kept, *rows], key=lambda row: order.index(row[0]))
    pathlib.Path(path).write_text(before + '\n' + table(header, merged) + '\n\n' + after)
    return merged


STYLE = '''<style>
text { font: 12px sans-serif; fill: #1f2328 } .quiet { fill: #59636e } .small { font-size: 10px }
.page { fill: #ffffff } .grid { stroke: #d1d9e0; stroke-width: 1 } .axis { stroke: #59636e; stroke-width: 1 }
.met { fill: #1a7f64 } .missed { fill: #c4622d } .plain { fill: #7d8590 } .want { stroke: #1f2328; stroke-width: 2 }
.line { fill: none; stroke-width: 2 } .s0 { stroke: #0969da } .s1 { stroke: #c4622d } .s2 { stroke: #1a7f64 } .s3 { stroke: #8250df }
.f0 { fill: #0969da } .f1 { fill: #c4622d } .f2 { fill: #1a7f64 } .f3 { fill: #8250df }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 } .quiet { fill: #9198a1 } .page { fill: #0d1117 } .grid { stroke: #30363d } .axis { stroke: #9198a1 }
.met { fill: #3fb68b } .missed { fill: #e08a57 } .want { stroke: #e6edf3 }
.s0 { stroke: #58a6ff } .s1 { stroke: #e08a57 } .s2 { stroke: #3fb68b } .s3 { stroke: #bc8cff }
.f0 { fill: #58a6ff } .f1 { fill: #e08a57 } .f2 { fill: #3fb68b } .f3 { fill: #bc8cff } }
</style>'''


def svg(path, width, height, title, parts):
    head = (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}" '
            f'role="img"><title>{html.escape(title)}</title>')
    page = f'<rect class="page" width="{width}" height="{height}"/>'
    pathlib.Path(path).write_text('\n'.join([head, STYLE, page, *parts, '</svg>', '']))


def text(x, y, words, style='', anchor='start'):
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}" text-anchor="{anchor}">{html.escape(str(words))}</text>'


def line(x1, y1, x2, y2, style):
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" class="{style}"/>'


def draw_bars(path, title, bars):
    """`bars`: (label, ratio, wanted ratio or None, met or None). One scale of powers of ten for all."""
    left, right, top, step = 420, 80, 50, 22
    width, height = 900, top + step * len(bars) + 30
    values = [v for _, ratio, want, _ in bars for v in (ratio, want) if v]
    low = min(0, math.floor(math.log10(min(values))))
    high = max(1, math.ceil(math.log10(max(values))))

    def x(value):
        return left + (math.log10(value) - low) / (high - low) * (width - left - right)
    parts = [text(12, 22, title), text(width - 12, 22, 'mark: what must be; grey: nothing is asked', 'quiet small', 'end')]
    for power in range(low, high + 1):
        style = 'axis' if power == 0 else 'grid'
        parts += [line(x(10 ** power), top - 6, x(10 ** power), height - 24, style),
                  text(x(10 ** power), height - 10, f'{10 ** power:,g}', 'quiet small', 'middle')]
    for i, (label, ratio, want, met) in enumerate(bars):
        y = top + i * step
        a, b = sorted((x(1), x(ratio)))
        style = 'plain' if met is None else 'met' if met else 'missed'
        parts += [text(left - 10, y + 12, label, '', 'end'),
                  f'<rect x="{a:.1f}" y="{y + 1}" width="{max(b - a, 1):.1f}" height="{step - 8}" class="{style}"/>',
                  text(width - 12, y + 12, number(ratio), '', 'end')]
        if want:
            parts.append(line(x(want), y - 2, x(want), y + step - 4, 'want'))
    svg(path, width, height, title, parts)


def draw_curves(path, title, panels):
    """`panels`: (heading, [sizes], [(name, [value or None for each size])]), four lines at most; both axes in
    powers of ten: a flat line is a cost that does not grow."""
    width, height, wide, tall = 900, 40 + 330 * math.ceil(len(panels) / 2), 440, 330
    parts = [text(12, 22, title)]
    for i, (heading, sizes, lines) in enumerate(panels):
        left, top = 12 + i % 2 * wide + 48, 40 + i // 2 * tall + 40
        parts += _panel(left, top, wide - 80, tall - 110, heading, sizes, lines)
    svg(path, width, height, title, parts)


def _panel(left, top, wide, tall, heading, sizes, lines):
    values = [v for _, ys in lines for v in ys if v]
    low, high = math.floor(math.log10(min(values))), math.ceil(math.log10(max(values)) + 0.01)
    first, last = math.log10(sizes[0]), math.log10(sizes[-1])

    def x(size):
        return left + (math.log10(size) - first) / max(last - first, 1) * wide

    def y(value):
        return top + tall - (math.log10(value) - low) / (high - low) * tall
    parts = [text(left, top - 12, heading)]
    for power in range(low, high + 1):
        parts += [line(left, y(10 ** power), left + wide, y(10 ** power), 'grid'),
                  text(left - 6, y(10 ** power) + 4, f'{10 ** power:,g}', 'quiet small', 'end')]
    parts += [text(x(size), top + tall + 14, f'{size:,.12g}', 'quiet small', 'middle') for size in sizes]
    for i, (name, ys) in enumerate(lines):
        points = [(x(size), y(value)) for size, value in zip(sizes, ys) if value]
        parts.append(f'<polyline class="line s{i}" points="{" ".join(f"{a:.1f},{b:.1f}" for a, b in points)}"/>')
        parts += [f'<circle class="f{i}" cx="{a:.1f}" cy="{b:.1f}" r="3"/>' for a, b in points]
        across, down = left + i % 2 * wide / 2, top + tall + 32 + i // 2 * 16
        parts += [f'<rect class="f{i}" x="{across:.0f}" y="{down - 8}" width="10" height="8"/>', text(across + 15, down, name, 'small')]
    return parts


def leading_number(cell):
    """Of a cell like '1,234 (…)'; None if there is none."""
    found = re.match(r'[≥≤ ]*([0-9][0-9,.]*)', cell)
    return float(found[1].replace(',', '')) if found else None
