"""Programs that run on nodes need no newer Python than the oldest release has.

On EL 8 ``python3`` is 3.6. Ansible's interpreter is 3.12 there, so its oldest is the 3.9 of EL 9.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import vermin

from b2ct.opennebula.objects import pools_script

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
SYSTEM = (3, 6)
ANSIBLE = (3, 9)


def role_scripts() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield the scripts of roles; some get Ansible's interpreter as their first line."""
    for file in sorted(path for path in ROOT.glob("roles/*/files/*") if path.is_file()):
        text = file.read_text()
        if re.match(r"#!.*python", text):
            tasks = "".join(path.read_text() for path in file.parents[1].glob("tasks/*.yml"))
            rewritten = f"'{file.name}') | regex_replace('^#!" in tasks
            yield str(file.relative_to(ROOT)), text, ANSIBLE if rewritten else SYSTEM


def sent_programs() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield what b2ct gives to ``python3 -c``: its constants that are Python, and some files."""
    yield "b2ct/opennebula/objects.py", pools_script(), SYSTEM
    for file in sorted(ROOT.glob("b2ct/**/*.py")):
        name = str(file.relative_to(ROOT))
        text = file.read_text()
        tree = ast.parse(text)
        if re.search(
            r"This\sprogram\sruns\son|Requires\sonly\sPython", ast.get_docstring(tree) or ""
        ):
            yield name, text, SYSTEM
        for node in ast.walk(tree):
            if isinstance(node, ast.Constant) and is_program(node.value):
                yield f"{name}:{node.lineno}", node.value, SYSTEM


def is_program(value: object) -> bool:
    try:
        tree = ast.parse(value) if isinstance(value, str) else ast.parse("")
    except (SyntaxError, ValueError):
        return False
    return any(isinstance(node, ast.Import | ast.Call) for node in ast.walk(tree))


def shell_programs() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield the programs inside shell scripts."""
    for file in sorted([*ROOT.glob("kickstart_templates/**/*.sh"), *ROOT.glob("roles/*/files/*")]):
        text = file.read_text() if file.is_file() else ""
        for number, found in enumerate(re.findall(r"python3?\"? (?:-\w+ )*-c '([^']*)'", text)):
            yield f"{file.relative_to(ROOT)}#{number}", found, SYSTEM


def ansible_programs() -> Iterator[tuple[str, str, tuple[int, int]]]:
    for file in [*sorted(ROOT.glob("plugins/module*/**/*.py")), ROOT / "b2ct/deploy/on_host.py"]:
        oldest = SYSTEM if file.is_relative_to(ROOT / "plugins/module_utils/node") else ANSIBLE
        yield str(file.relative_to(ROOT)), file.read_text(), oldest


def too_new(text: str, oldest: tuple[int, int]) -> str:
    """Return what a program needs beyond a version of Python."""
    for node in ast.walk(ast.parse(text)):  # vermin misses a union of types in a call
        is_check = isinstance(node, ast.Call) and ast.unparse(node.func) == "isinstance"
        if is_check and isinstance(node.args[1], ast.BinOp):
            return f"L{node.lineno}: {ast.unparse(node)} requires 3.10"
    config = vermin.Config()
    config.set_verbose(3)
    config.set_eval_annotations("from __future__ import annotations" not in text)
    config.add_target(oldest, exact=False)
    config.set_only_show_violations(True)
    visited = vermin.visit(text, config)
    needed = visited.minimum_versions()[1]
    return "" if needed is not None and needed <= oldest else visited.output_text() or str(needed)


@pytest.mark.filterwarnings("ignore::SyntaxWarning", "ignore::DeprecationWarning")
@pytest.mark.parametrize(
    ("programs", "example"),
    [
        (role_scripts, "roles/usage/files/b2ct-cpu-probe"),
        (sent_programs, "b2ct/opennebula/desktop/courier.py"),
        (shell_programs, "roles/network/files/network-transaction"),
        (ansible_programs, "plugins/modules/network_stage.py"),
    ],
)
def test_programs_run_with_the_oldest_python(programs, example: str) -> None:
    found = {name: too_new(text, oldest) for name, text, oldest in programs()}
    assert any(name.startswith(example) for name in found)
    assert {name: what for name, what in found.items() if what} == {}


@pytest.mark.parametrize(
    "text",
    [
        "import subprocess\nsubprocess.run([], text=True)",
        "(a := 1)",
        "def f(a: dict[str, int]): ...",
    ],
)
def test_what_is_too_new_is_noticed(text: str) -> None:
    assert too_new(text, SYSTEM)
    assert not too_new(text, ANSIBLE)
