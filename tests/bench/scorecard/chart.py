"""Draws Mainstay's figures as shares of etcd's."""

from tests.bench.svg import image, text

from .figures import AHEAD, BEHIND, TIE

TITLE = "Mainstay's cost as a share of etcd's (shorter is better)"
WIDTH, LEFT, RIGHT, TOP, STEP, THICKNESS = 780, 300, 130, 62, 42, 24
COLORS = {AHEAD: '#0969da', TIE: '#818b98', BEHIND: '#c4622d'}


def _bar(y, length, color, x=LEFT):
    return (
        f'<rect x="{x:.0f}" y="{y}" width="{max(1, length):.0f}" '
        f'height="{THICKNESS}" fill="{color}"/>'
    )


def draw(rows):
    """Returns an SVG image with a bar for each row that has a ratio.

    In all rows, a smaller figure must be better.
    """
    rows = [row for row in rows if row.ratios()]
    height = TOP + STEP * len(rows)
    etcd_length = (WIDTH - LEFT - RIGHT) / max([1, *(row.ratio() for row in rows)])
    parts = [text(LEFT + etcd_length, TOP - 8, 'etcd = 100%', 'quiet', 'end')]
    for i, row in enumerate(rows):
        y, length = TOP + i * STEP, row.ratio() * etcd_length
        share = '–'.join(str(max(1, round(100 * ratio))) for ratio in row.ratios()) + '%'
        parts += [
            text(16, y + 10, row.load),
            text(16, y + 25, row.figure.rsplit(', ', 1)[0], 'quiet'),
            _bar(y, etcd_length, '#e4e8ec'),
            _bar(y, length, COLORS[row.verdict()]),
            _bar(y, 1, '#ffffff', LEFT + etcd_length),
            text(
                LEFT + length + 8,
                y + 17,
                share + (', a tie' if row.verdict() == TIE else ''),
                'bold',
            ),
        ]
    return image(TITLE, WIDTH, height, parts)
