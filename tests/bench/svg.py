"""The parts that the charts of the scorecard and of the endurance run share."""
import html

STYLE = ('<style>text { font: 14px sans-serif; fill: #1f2328 } .quiet { font-size: 12px; fill: #59636e } '
         '.bold { font-weight: bold }</style>')


def text(x, y, words, style='', anchor='start'):
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}" text-anchor="{anchor}">{html.escape(words)}</text>'


def image(title, width, height, parts):
    """Returns an SVG image with a white background, a heading and the elements `parts`."""
    return '\n'.join([
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}" role="img">',
        f'<title>{title}</title>', STYLE, f'<rect fill="#ffffff" width="{width}" height="{height}"/>',
        text(16, 28, title, 'bold'), *parts, '</svg>', ''])
