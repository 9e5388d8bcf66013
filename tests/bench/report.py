"""Formats benchmark results as Markdown tables and SVG charts.

The benchmark scripts use this module to keep their tables in a results file, each between two marker comments.
Run as a script, it redraws docs/images/benchmarks.svg from the first table of docs/benchmarks.md.
"""
import html
import math
import pathlib
import re

DOCS = pathlib.Path(__file__).resolve().parents[2] / 'docs'


def number(value):
    """Formats a value with at least three significant digits and with thousands separators."""
    if value is None:
        return '–'
    if value == 0 or abs(value) >= 100:
        return f'{value:,.0f}'
    return f'{value:.{max(0, 2 - math.floor(math.log10(abs(value))))}f}'


def table(header, rows):
    """Returns a Markdown table of rows of strings. The columns are padded to line up in a terminal."""
    widths = [max(len(row[i]) for row in [header, *rows]) for i in range(len(header))]
    lines = ['| ' + ' | '.join(cell.ljust(width) for cell, width in zip(row, widths)) + ' |' for row in [header, *rows]]
    lines.insert(1, '|' + '|'.join('-' * (width + 2) for width in widths) + '|')
    return '\n'.join(lines)


def find_table(path, marker):
    """Returns (text before, header, rows, text after) for the table at `marker` in the file `path`.

    If the file or the table does not exist, an empty table is appended to the returned text.
    """
    path = pathlib.Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    text = path.read_text() if path.exists() else '# Benchmark results\n'
    begin, end = f'<!-- {marker} -->\n', f'<!-- end of {marker} -->'
    if begin not in text:
        text += f'\n## {marker}\n\n{begin}{end}\n'
    before, rest = text.split(begin, 1)
    old, after = rest.split(end, 1)
    lines = [[cell.strip() for cell in line.strip('|').split('|')] for line in old.strip().splitlines()]
    return before + begin, lines[0] if lines else [], lines[2:], end + after


def update_table(path, marker, header, rows, order):
    """Merges `rows` into the table at `marker`, and returns all rows of the new table.

    A row's first cell is its name. An old row is kept if `rows` does not replace it and `order` still lists its name.
    """
    before, _, kept, after = find_table(path, marker)
    new = {row[0] for row in rows}
    kept = [row for row in kept if row[0] not in new and row[0] in order and len(row) == len(header)]
    merged = sorted([*kept, *rows], key=lambda row: order.index(row[0]))
    pathlib.Path(path).write_text(before + '\n' + table(header, merged) + '\n\n' + after)
    return merged


STYLE = '''<style>
text { font: 12px sans-serif; fill: #1f2328 } .quiet { fill: #59636e } .small { font-size: 10px }
.large { font-size: 14px } .bold { font-weight: bold }
.page { fill: #ffffff } .grid { stroke: #d1d9e0; stroke-width: 1 } .track { fill: #e4e8ec }
.line { fill: none; stroke-width: 2 } .s0 { stroke: #0969da } .s1 { stroke: #c4622d } .s2 { stroke: #1a7f64 } .s3 { stroke: #8250df }
.f0 { fill: #0969da } .f1 { fill: #c4622d } .f2 { fill: #1a7f64 } .f3 { fill: #8250df }
</style>'''


def svg(path, width, height, title, parts):
    head = (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}" '
            f'role="img"><title>{html.escape(title)}</title>')
    page = f'<rect class="page" width="{width}" height="{height}"/>'
    pathlib.Path(path).parent.mkdir(parents=True, exist_ok=True)
    pathlib.Path(path).write_text('\n'.join([head, STYLE, page, *parts, '</svg>', '']))


def text(x, y, words, style='', anchor='start'):
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}" text-anchor="{anchor}">{html.escape(str(words))}</text>'


def line(x1, y1, x2, y2, style):
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" class="{style}"/>'


def draw_shares(path, title, bars):
    """Draws one bar for each (load, details, share) in `bars`, where share is Mainstay's cost divided by etcd's."""
    width, left, top, step, thickness = 720, 270, 62, 44, 24
    etcd_length = (width - left - (70 if any(share > 0.85 for _, _, share in bars) else 20)) / max(1, *(share for _, _, share in bars))
    parts = [text(16, 28, title, 'large bold'), text(left + etcd_length, top - 8, 'etcd = 100 %', 'quiet', 'end')]
    for i, (load, details, share) in enumerate(bars):
        y = top + i * step
        parts += [text(16, y + 10, load, 'large'), text(16, y + 25, details, 'quiet'),
                  f'<rect class="track" x="{left}" y="{y}" width="{etcd_length:.0f}" height="{thickness}"/>',
                  f'<rect class="f0" x="{left}" y="{y}" width="{share * etcd_length:.0f}" height="{thickness}"/>',
                  text(left + share * etcd_length + 8, y + 17, f'{100 * share:.0f} %', 'large bold')]
    svg(path, width, top + step * len(bars), title, parts)


def draw_curves(path, title, panels):
    """Draws a log-log line chart for each panel, so a cost that does not grow is a flat line.

    A panel is (heading, sizes, lines). It has up to four lines, each (name, [a value or None for each size]).
    """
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
    """Returns the number at the start of a table cell such as '1,234 (…)', or None if there is none."""
    found = re.match(r'[≥≤ ]*([0-9][0-9,.]*)', cell)
    return float(found[1].replace(',', '')) if found else None


def draw_chart(page, image):
    """Draws Mainstay's costs as shares of etcd's, from the table "chart" in the Markdown file `page`."""
    _, _, rows, _ = find_table(page, 'chart')
    bars = [(name, details, leading_number(ours) / leading_number(etcd)) for name, details, ours, etcd in rows]
    draw_shares(image, "Mainstay's cost as a share of etcd's (shorter is better)", bars)


if __name__ == '__main__':
    draw_chart(DOCS / 'benchmarks.md', DOCS / 'images/benchmarks.svg')
