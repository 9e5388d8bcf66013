"""Finds the possible mutants of C++ source files, draws some, and writes them into the source.

docs/dev/tests.md#generated-mutants lists the changes, and the code that is left alone.
"""

import collections
import dataclasses
import hashlib
import re

import tree_sitter
import tree_sitter_cpp

# For each operator: its replacement, and the function of switch.h that chooses between the two.
OPERATORS = {
    '<': ('<=', 'Less'),
    '<=': ('<', 'AtMost'),
    '>': ('>=', 'Greater'),
    '>=': ('>', 'AtLeast'),
    '+': ('-', 'Plus'),
    '-': ('+', 'Minus'),
}
# Macros that are no behavior of the product, and annotations that the parser does not know.
IGNORED_MACRO = re.compile(
    rb'\b(?:MS_(?:D?CHECK\w*|PLANT\w*|FAILPOINT)|ABSL_[A-Z_]+|static_assert)\('
)
# The first argument of this macro is a declaration, which no function call could have.
DECLARING_MACRO = re.compile(rb'(?<=\bMS_ASSIGN_OR_RETURN\()(?:[^,<\[]|<[^;=]*?>|\[.*?\])*,')
# The compiler evaluates these nodes, so a switch at run time cannot change them.
CONSTANT_NODES = ('template_argument_list', 'array_declarator', 'sizeof_expression', 'decltype')
CONSTANT_DECLARATION = re.compile(rb'(?:static )?constexpr ')


@dataclasses.dataclass(frozen=True)
class Mutant:
    """One change of one place in the source.

    `key` names the file, the function, the change and the code, but no line. It stays the same when
    other code moves. `template` is the code with the switch. In it, {id} stands for the mutant's
    number, and {0} and {1} stand for the byte ranges in `parts`.
    """

    key: str
    path: str
    line: int
    span: tuple
    template: str
    parts: tuple


def _blank(text):
    return re.sub(rb'[^\n]', b' ', text)


def _parseable(source):
    """Returns the source with blanks instead of the macros that must not or cannot be parsed."""
    source = DECLARING_MACRO.sub(lambda found: _blank(found[0]), source)
    code = re.sub(rb'//.*|\'(?:\\.|.)\'|"(?:\\.|[^"\\])*"', lambda found: _blank(found[0]), source)
    result = bytearray(source)
    for macro in IGNORED_MACRO.finditer(code):
        end, depth = macro.end(), 1
        while depth > 0:
            depth += (code[end] == ord('(')) - (code[end] == ord(')'))
            end += 1
        result[macro.start() : end] = _blank(source[macro.start() : end])
    return bytes(result)


def _force(node, value):
    """Returns the change that replaces the result of a condition. Its side effects remain."""
    template = f'::mutant::Force({{id}}, static_cast<bool>({{0}}), {value})'
    return f'always {value}', node, template, [node]


def _operator(node):
    return node.child_by_field_name('operator').type if node.type == 'binary_expression' else None


def _changes_of_binary(node):
    operator = _operator(node)
    operands = [node.child_by_field_name('left'), node.child_by_field_name('right')]
    if operator in OPERATORS:
        changed, function = OPERATORS[operator]
        template = f'::mutant::{function}<{{id}}>({{0}}, {{1}})'
        yield f'{operator} to {changed}', node, template, operands
    elif operator in ('==', '!='):
        yield 'negate', node, '::mutant::Negate({id}, {0})', [node]
    elif operator in ('&&', '||'):
        for term in operands:
            if _operator(term) != operator:
                yield _force(term, 'true' if operator == '&&' else 'false')


def _changes(node):
    """Yields (description, changed node, template, parts) for each change that `node` offers."""
    if node.type == 'binary_expression':
        yield from _changes_of_binary(node)
    elif node.type in ('if_statement', 'conditional_expression'):
        condition = node.child_by_field_name('condition')
        if condition.type == 'condition_clause':
            condition = condition.child_by_field_name('value')
        is_constant = any(child.type == 'constexpr' for child in node.children)
        if condition.type != 'declaration' and not is_constant:
            yield _force(condition, 'true')
            yield _force(condition, 'false')
    elif node.type == 'expression_statement':
        declares = node.text.startswith(b'MS_ASSIGN_OR_RETURN')
        if not declares and node.parent.type != 'init_statement':
            yield 'delete', node, '{{ if (!::mutant::Fires({id})) {{ {0} }} }}', [node]
    elif node.type in ('true', 'false'):
        yield 'negate', node, '::mutant::Negate({id}, {0})', [node]
    elif node.type == 'call_expression':
        function = node.child_by_field_name('function')
        if found := re.fullmatch(r'std::(min|max)(<.*>)?', function.text.decode()):
            other = 'max' if found[1] == 'min' else 'min'
            changed = f'std::{other}{found[2] or ""}{{0}}'
            template = f'(::mutant::Fires({{id}}) ? {changed} : {found[0]}{{0}})'
            yield f'{found[1]} to {other}', node, template, [node.child_by_field_name('arguments')]


def _only_logs(node):
    """Returns true if the statement does nothing, apart from writing to the server's log."""
    if node.type == 'if_statement':
        branches = [node.child_by_field_name(name) for name in ('consequence', 'alternative')]
        return all(_only_logs(branch) for branch in branches if branch)
    if node.type in ('compound_statement', 'else_clause'):
        return all(map(_only_logs, node.named_children))
    if node.type == 'expression_statement':
        return node.text.startswith((b';', b'MS_LOG('))
    return node.type == 'comment'


def _walk(node, function=None):
    """Yields (name of the function, node) for the nodes in the bodies of functions."""
    is_constant = node.type == 'declaration' and CONSTANT_DECLARATION.match(node.text)
    if is_constant or node.type in (*CONSTANT_NODES, 'field_declaration') or _only_logs(node):
        return
    if function:
        yield function, node
    for child in node.named_children:
        if node.type == 'function_definition' and child.type == 'compound_statement':
            declarator = node.child_by_field_name('declarator').text.decode()
            yield from _walk(child, re.search(r'[\w:~][^(]*', declarator)[0])
        else:
            yield from _walk(child, function)


def mutants_of(path, source):
    """Returns all mutants of one file, whose content is the bytes `source`.

    Raises SyntaxError if the parser does not understand the file.
    """
    parser = tree_sitter.Parser(tree_sitter.Language(tree_sitter_cpp.language()))
    mutants, seen = [], collections.Counter()
    for function, node in _walk(parser.parse(_parseable(source)).root_node):
        if node.is_error:
            raise SyntaxError(f'{path}:{node.start_point.row + 1}: cannot parse {node.text}')
        for change, changed, template, parts in _changes(node):
            code = ' '.join(re.sub(r'// .*', '', changed.text.decode()).split())
            key = f'{path.removeprefix("src/")} {function}: {change}: {code[:80].rstrip()}'
            seen[key] += 1
            if seen[key] > 1:
                key += f' #{seen[key]}'
            line, ranges = changed.start_point.row + 1, tuple(part.byte_range for part in parts)
            mutants.append(Mutant(key, path, line, changed.byte_range, template, ranges))
    return mutants


def all_mutants(files, area):
    """Returns the mutants of the .cc files in an Area. `files` maps paths to their bytes."""
    paths = [path for path in files if path.endswith('.cc') and area.directory_of(path)]
    return [mutant for path in sorted(paths) for mutant in mutants_of(path, files[path])]


def shuffled(mutants, seed):
    """Returns the mutants in a random order, in which each has the same chance of each position."""
    return sorted(mutants, key=lambda one: hashlib.sha256(f'{seed} {one.key}'.encode()).digest())


def with_switches(source, numbers):
    """Returns the bytes `source` with a switch for each mutant. `numbers` maps mutants to IDs."""

    def rewrite(start, end, mutants):
        inside = [one for one in mutants if start <= one.span[0] and one.span[1] <= end]
        if not inside:
            return source[start:end].decode()
        first, *others = inside
        parts = [rewrite(*part, others) for part in first.parts]
        switch = first.template.format(*parts, id=numbers[first])
        return source[start : first.span[0]].decode() + switch + rewrite(first.span[1], end, others)

    # Of two mutants of the same code, the one that takes the code apart must be the inner one.
    order = sorted(numbers, key=lambda one: (one.span[0], -one.span[1], one.parts != (one.span,)))
    return rewrite(0, len(source), order).encode()
