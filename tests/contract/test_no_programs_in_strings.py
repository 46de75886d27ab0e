"""Programs live in files, not strings, so that ruff, mypy, shellcheck and vermin check them."""

from __future__ import annotations

import ast
import re
import shlex
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.shared.node import packing

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
MIN_LINES = 4
#: The permitted program-like strings by file, each identified by its first line.
ALLOWED_STRINGS = {
    # These bootstrap the packed modules on a node.
    "plugins/module_utils/node/packing.py": ["#!{interpreter} -I", "def _load(modules):"],
    # Instructions that a person reads.
    "b2ct/opennebula/workers/handover.py": [
        "HTCondor: write the access key into the file access-key, the secret key into secret-key,"
        " and submit:"
    ],
    # This benchmark is piped to a node as a single file.
    "benchmarks/companions.py": [
        'ask() { virsh -c qemu:///system qemu-agent-command --timeout 2 "$0" "$1" >/dev/null'
        " 2>&1; }"
    ],
    # A VM template.
    "benchmarks/guard.py": ["CPU=1"],
    # GRUB's language only looks like that of a shell.
    "iso_builder/bootconfig/grub2.py": ["menuentry 'value' --id valuelocal {"],
}
PYTHON_STATEMENTS = (ast.Import, ast.ImportFrom, ast.FunctionDef, ast.For, ast.While, ast.With)
#: Detects Python that does not parse because it is a template or a fragment.
PYTHON_LINE = re.compile(r"^\s*(import \w+[\w, .]*$|from [\w.]+ import |def \w+\(|print\()", re.M)
SHELL_LINE = re.compile(
    r"^#!|; (then|do)$|^\s*(fi|done|esac)\b|\"\$[\w{(@]|\$\(|>/dev/null| && | \|\| "
    r"|^\s*(set -\w|(echo|exec|cd|rm|mv|cp|mkdir|systemctl) )",
    re.M,
)


def string_literals(node: ast.AST) -> Iterator[str]:
    """Yield the strings below a node, without docstrings; "value" stands for a placeholder."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if isinstance(node, ast.JoinedStr):
        yield "".join(
            part.value if isinstance(part, ast.Constant) else "value" for part in node.values
        )
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.Constant) and isinstance(node.value, bytes):
        yield node.value.decode(errors="replace")
    elif not is_ansible_documentation(node):
        for child in ast.iter_child_nodes(node):
            yield from string_literals(child)


def is_ansible_documentation(node: ast.AST) -> bool:
    if not isinstance(node, ast.Assign):
        return False
    return ast.unparse(node.targets[0]) in ("DOCUMENTATION", "EXAMPLES", "RETURN")


def is_python(text: str) -> bool:
    """Return whether a text looks like a Python program, even an incomplete one."""
    try:
        tree = ast.parse(textwrap.dedent(text))
    except (SyntaxError, ValueError):
        return bool(PYTHON_LINE.search(text))
    return any(isinstance(node, (ast.Call, *PYTHON_STATEMENTS)) for node in ast.walk(tree))


def programs_in(source: str) -> list[str]:
    """Return the first line of each program in the strings of a Python file."""
    first_lines = []
    for text in string_literals(ast.parse(source)):
        lines = text.strip().splitlines()
        if len(lines) >= MIN_LINES and (is_python(text) or SHELL_LINE.search(text)):
            first_lines.append(lines[0])
    return first_lines


@pytest.mark.filterwarnings("ignore::SyntaxWarning", "ignore::DeprecationWarning")
def test_the_product_has_no_program_in_a_string() -> None:
    """Linters and type checkers cannot see a Python or shell program inside a string."""
    programs_by_file = {}
    for folder in ("b2ct", "benchmarks", "iso_builder", "plugins"):
        for file in (ROOT / folder).rglob("*.py"):
            if first_lines := programs_in(file.read_text()):
                programs_by_file[str(file.relative_to(ROOT))] = first_lines
    assert programs_by_file == ALLOWED_STRINGS, (
        "move it to plugins/module_utils/node/programs/, or to a .sh file"
    )


@pytest.mark.parametrize(
    "source",
    [
        r'A = "import os\na = 1\nb = 2\nc = 3\nd = 4"',
        r'A = f"{START}\na = ask({name!r})\nb = 2\nc = 3\nd = 4"',
        r'A = "import os\na = %s\nb = 2\nc = 3\nd = 4" % name',
        r'run("for a in b; do\n" "  a\n" "  b\n" "  c\n" "done")',
        r'A = b"set -e\na\nb\nc\nd"',
    ],
)
def test_python_or_shell_program_in_a_string_is_detected(source: str) -> None:
    assert programs_in(source)


@pytest.mark.parametrize(
    "source",
    [
        r'"import os\na = 1\nb = 2\nc = 3\nd = 4"',
        r'A = "import os\nprint(os.getpid())"',
        r'A = "[Match]\nName=eth0\n\n[Link]\nMTUBytes=9000"',
    ],
)
def test_docstrings_short_commands_and_configuration_are_allowed(source: str) -> None:
    assert not programs_in(source)


def test_ssh_accepts_drill_relay_script_as_proxy_command() -> None:
    """An escaped apostrophe in the program's text is an unbalanced quote for ssh."""
    relay = shlex.join([sys.executable, "-c", packing.script("drill_relay")])
    argv = ["ssh", "-F", "none", "-G", "-o", f"ProxyCommand={relay}", "node.invalid"]
    subprocess.run(argv, check=True, stdout=subprocess.DEVNULL)
