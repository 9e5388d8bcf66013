"""Extracts commands from the documentation, so that tests can run exactly what a page shows."""

import re
import textwrap

from .process import ROOT

_SHELL_BLOCK = r'^ *```(?:sh|bash)\n(.*?)^ *```'


def shell_commands(markdown):
    """Returns the content of all `sh` and `bash` code blocks as one script."""
    blocks = re.findall(_SHELL_BLOCK, markdown, re.MULTILINE | re.DOTALL)
    return ''.join(map(textwrap.dedent, blocks))


def marked_commands(directory, name):
    """Returns the shell block that follows the comment `<!-- run: name -->` in a page of
    docs/`directory`.
    """
    pages = ''.join(path.read_text() for path in (ROOT / 'docs' / directory).glob('*.md'))
    (block,) = re.findall(
        rf'<!-- run: {name} -->\s*?\n' + _SHELL_BLOCK, pages, re.MULTILINE | re.DOTALL
    )
    return textwrap.dedent(block)


def recovery_commands(plan):
    """Returns the commands in the output of `mainstayctl recover-quorum`."""
    commands = re.findall(r'(?m)^ {6}.*\n', plan.split('To recover:')[1])
    assert commands, f'the plan has no commands:\n{plan}'
    return ''.join(commands)


def section_blocks(page, heading, language='sh'):
    """Returns the code blocks in `language` that the section `heading` of docs/`page` contains, in
    their order.
    """
    sections = re.split(r'^## ', (ROOT / 'docs' / page).read_text(), flags=re.MULTILINE)
    matching = [text for text in sections if text.partition('\n')[0].removeprefix('# ') == heading]
    assert len(matching) == 1, (
        f'docs/{page} has {len(matching)} sections with the heading "{heading}"'
    )
    blocks = re.findall(rf'^ *```{language}\n(.*?)^ *```', matching[0], re.MULTILINE | re.DOTALL)
    return list(map(textwrap.dedent, blocks))


def console_commands(page, heading):
    """Returns the commands in the `console` blocks of a section, without prompts and output."""
    blocks = ''.join(section_blocks(page, heading, 'console'))
    return re.findall(r'^[$#] (.*\n)', blocks, re.MULTILINE)


def with_result(markdown, name, text):
    """Returns `markdown` with `text` between `<!-- result: name -->` and `<!-- end -->`."""
    marked = rf'(?s)(?<=<!-- result: {name} -->).*?(?=<!-- end -->)'
    content, count = re.subn(marked, lambda _: f'\n\n{text.strip()}\n\n', markdown)
    assert count == 1, f'the page has {count} places for the result "{name}"'
    return content


def publish_result(page, name, text):
    """Writes `text` as the result `name` into docs/`page`."""
    path = ROOT / 'docs' / page
    path.write_text(with_result(path.read_text(), name, text))
