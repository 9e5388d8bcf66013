"""Draws Mainstay's figures as shares of etcd's."""
import html

from .figures import AHEAD, BEHIND, TIE

TITLE = "Mainstay's cost as a share of etcd's (shorter is better)"
WIDTH, LEFT, RIGHT, TOP, STEP, THICKNESS = 780, 300, 130, 62, 42, 24
COLORS = {AHEAD: '#0969da', TIE: '#818b98', BEHIND: '#c4622d'}
STYLE = ('<style>text { font: 14px sans-serif; fill: #1f2328 } .quiet { font-size: 12px; fill: #59636e } '
         '.bold { font-weight: bold }</style>')


def _text(x, y, words, style='', anchor='start'):
    return f'<text x="{x:.0f}" y="{y}" class="{style}" text-anchor="{anchor}">{html.escape(words)}</text>'


def _bar(y, length, color, x=LEFT):
    return f'<rect x="{x:.0f}" y="{y}" width="{max(1, length):.0f}" height="{THICKNESS}" fill="{color}"/>'


def draw(rows):
    """Returns an SVG image with a bar for each row that has a ratio. In all rows, a smaller figure must be better."""
    rows = [row for row in rows if row.ratios()]
    height = TOP + STEP * len(rows)
    etcd_length = (WIDTH - LEFT - RIGHT) / max([1, *(row.ratio() for row in rows)])
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" role="img">',
             f'<title>{TITLE}</title>', STYLE, f'<rect fill="#ffffff" width="{WIDTH}" height="{height}"/>',
             _text(16, 28, TITLE, 'bold'), _text(LEFT + etcd_length, TOP - 8, 'etcd = 100%', 'quiet', 'end')]
    for i, row in enumerate(rows):
        y, length = TOP + i * STEP, row.ratio() * etcd_length
        share = '–'.join(str(max(1, round(100 * ratio))) for ratio in row.ratios()) + '%'
        parts += [_text(16, y + 10, row.load), _text(16, y + 25, row.figure.rsplit(', ', 1)[0], 'quiet'),
                  _bar(y, etcd_length, '#e4e8ec'), _bar(y, length, COLORS[row.verdict()]),
                  _bar(y, 1, '#ffffff', LEFT + etcd_length),
                  _text(LEFT + length + 8, y + 17, share + (', a tie' if row.verdict() == TIE else ''), 'bold')]
    return '\n'.join([*parts, '</svg>', ''])
