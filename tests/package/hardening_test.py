"""Usage: hardening_test.py BIN_DIR

Checks that the shipped programs have the protections that docs/SECURITY.md lists.
"""

import json
import mmap
import re
import shlex
import struct
import subprocess
import tempfile

from tests.harness import ROOT, TestCase, binary, main

INSTALL_RULES = (ROOT / 'deploy/CMakeLists.txt').read_text()
PROGRAMS = re.search(r'set\(programs (.*)\)', INSTALL_RULES)[1].split()
# The instructions that can be the target of an indirect call: endbr64, bti c and paciasp.
LANDING_PADS = [bytes.fromhex(code) for code in ('f30f1efa', '5f2403d5', '3f2303d5')]
# This program gives the compiler a reason to use each protection.
SAMPLE = """
#include <array>
#include <cstdio>
int main(int count, char** words) {
  std::array<char, 1 << 20> text;
  std::sprintf(text.data(), "%s %d", words[0], count);
  return text[static_cast<unsigned>(count)];
}
"""


def output(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def symbols(path):
    """Returns the address, type, binding and name of each symbol that the file defines."""
    return re.findall(
        r'(?m)^ *\d+: (\w+) +\w+ (\w+) +(\w+) +\w+ +\d+ (\S+)', output('readelf', '-Ws', path)
    )


def build_dir():
    return next(parent for parent in binary('').parents if (parent / 'CMakeCache.txt').exists())


def compile_commands():
    """Returns the words of each command that compiles code of the shipped programs."""
    entries = json.loads((build_dir() / 'compile_commands.json').read_text())
    return [
        shlex.split(entry['command'])
        for entry in entries
        if re.search(' -o (src|proto)/', entry['command'])
    ]


def skips_guard_page(prologue, arm):
    """Returns whether one instruction lowers the stack pointer by more than the compiler would
    between two probes.
    """
    if arm:  # sub sp, sp, #PAGES, lsl #12
        return any(
            word & 0xFFC003FF == 0xD14003FF and word >> 10 & 0xFFF > 16
            for (word,) in struct.iter_unpack('<I', prologue)
        )
    sizes = re.findall(b'(?s)\x48\x81\xec(...)\0', prologue)  # sub $SIZE, %rsp
    return any(int.from_bytes(size, 'little') > 8192 for size in sizes)


def protections(path):
    """Returns, for each protection, whether the program has it."""
    elf = output('readelf', '-Whlds', path, env={'LC_ALL': 'C'})
    offset, address = (
        int(number, 16) for number in re.search(r'LOAD +(\w+) (\w+) .* R E ', elf).groups()
    )
    with open(path, 'rb') as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as image:
        starts = {
            name: int(at, 16) - address + offset
            for at, kind, _, name in symbols(path)
            if kind == 'FUNC' and re.match('main$|_ZNK?8mainstay', name)
        }
        prologues = {name: image[start : start + 40] for name, start in starts.items()}
    arm = bool(re.search('Machine: +AArch64', elf))
    return {
        'PIE': 'DYN (' in elf,
        'full RELRO': 'GNU_RELRO' in elf and bool(re.search(r'FLAGS.*NOW', elf)),
        'non-executable stack': bool(re.search(r'GNU_STACK.* RW ', elf)),
        'stack protector': '__stack_chk_fail' in elf,
        'fortified functions': bool(re.search(r' __\w+_chk\b', elf)),
        'stack clash probes': not any(skips_guard_page(code, arm) for code in prologues.values()),
        'control-flow protection': prologues['main'][:4] in LANDING_PADS,
        'library assertions': '__glibcxx_assert_fail' in elf,
    }


class HardeningTest(TestCase):
    def setUp(self):
        self.commands = compile_commands()
        cache = (build_dir() / 'CMakeCache.txt').read_text()
        self.instrumented = bool(re.search(r'(?m)^MAINSTAY_SANITIZER:\w+=\w', cache))

    def test_every_program_is_hardened(self):
        optimized = any(re.fullmatch('-O[123s]', word) for word in self.commands[0])
        for program in PROGRAMS:
            found = protections(binary(program))
            if self.instrumented or not optimized:
                del found['fortified functions']
            with self.subTest(program):
                self.assertEqual([name for name, present in found.items() if not present], [])

    def test_every_source_file_is_compiled_with_the_options(self):
        """One hardened file, even of another project, is enough to put a symbol into a program."""
        required = {'-fstack-protector-strong', '-fstack-clash-protection', '-D_GLIBCXX_ASSERTIONS'}
        required |= set() if self.instrumented else {'-D_FORTIFY_SOURCE=3'}
        self.assertTrue(self.commands)
        for words in self.commands:
            self.assertEqual(required - set(words), set(), words[-1])
            self.assertTrue(
                {'-fcf-protection=full', '-mbranch-protection=standard'} & set(words), words[-1]
            )

    def sample_protections(self, options):
        with tempfile.TemporaryDirectory() as work:
            output(
                self.commands[0][0],
                '-O2',
                '-xc++',
                '-',
                '-o',
                f'{work}/sample',
                *options,
                input=SAMPLE,
            )
            return protections(f'{work}/sample')

    def test_each_check_rejects_an_unhardened_program(self):
        branches = (
            '-fcf-protection=none'
            if '-fcf-protection=full' in self.commands[0]
            else '-mbranch-protection=none'
        )
        found = self.sample_protections(
            [
                '-no-pie',
                '-Wl,-z,lazy,-z,execstack',
                '-fno-stack-protector',
                '-U_FORTIFY_SOURCE',
                '-fno-stack-clash-protection',
                branches,
            ]
        )
        self.assertEqual([name for name, present in found.items() if present], [])

    def test_the_client_library_replaces_no_function_of_another_library(self):
        libraries = re.search(r'install\(TARGETS (ms_client.*) EXPORT', INSTALL_RULES)[1].split()
        for name in libraries:
            (archive,) = (
                path
                for top in ('src', 'proto')
                for path in (build_dir() / top).rglob(f'lib{name}.a')
            )
            functions = [
                symbol
                for _, kind, binding, symbol in symbols(archive)
                if kind == 'FUNC' and binding != 'LOCAL'
            ]
            self.assertTrue(functions)
            # A function with a C name, or the global operator new or delete, would replace the
            # application's.
            self.assertEqual(
                [symbol for symbol in functions if re.match('[^_]|_Zn[wa]m$|_Zd[la]Pvm?$', symbol)],
                [],
                name,
            )


if __name__ == '__main__':
    main()
