"""Programs that run on nodes work with the oldest Python of any supported release.

On EL 8, ``python3`` is 3.6. Ansible uses 3.12 there, so the oldest Python for modules is 3.9, on EL
9.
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
OLDEST_SYSTEM_PYTHON = (3, 6)
OLDEST_ANSIBLE_PYTHON = (3, 9)


def role_scripts() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield (name, source, oldest Python) for each Python script in a role's files/.

    Some roles rewrite the shebang line to Ansible's interpreter.
    """
    for file in sorted(path for path in ROOT.glob("roles/*/files/*") if path.is_file()):
        text = file.read_text()
        if re.match(r"#!.*python", text):
            tasks = "".join(path.read_text() for path in file.parents[1].glob("tasks/*.yml"))
            shebang_rewritten = f"'{file.name}') | regex_replace('^#!" in tasks
            yield (
                str(file.relative_to(ROOT)),
                text,
                OLDEST_ANSIBLE_PYTHON if shebang_rewritten else OLDEST_SYSTEM_PYTHON,
            )


def sent_programs() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield (name, source, oldest Python) for code that b2ct runs with ``python3 -c``.

    These are string constants that parse as Python, and modules whose docstring says that they run
    on a node.
    """
    yield "b2ct/opennebula/objects.py", pools_script(), OLDEST_SYSTEM_PYTHON
    for file in sorted(ROOT.glob("b2ct/**/*.py")):
        name = str(file.relative_to(ROOT))
        text = file.read_text()
        tree = ast.parse(text)
        if re.search(
            r"This\sprogram\sruns\son|Requires\sonly\sPython", ast.get_docstring(tree) or ""
        ):
            yield name, text, OLDEST_SYSTEM_PYTHON
        for node in ast.walk(tree):
            if isinstance(node, ast.Constant) and is_python_source(node.value):
                yield f"{name}:{node.lineno}", node.value, OLDEST_SYSTEM_PYTHON


def is_python_source(value: object) -> bool:
    """Return whether a value is a string of valid Python with an import or a call in it."""
    try:
        tree = ast.parse(value) if isinstance(value, str) else ast.parse("")
    except (SyntaxError, ValueError):
        return False
    return any(isinstance(node, ast.Import | ast.Call) for node in ast.walk(tree))


def python_in_shell_scripts() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield (name, source, oldest Python) for each ``python -c`` in a shell script."""
    for file in sorted([*ROOT.glob("kickstart_templates/**/*.sh"), *ROOT.glob("roles/*/files/*")]):
        text = file.read_text() if file.is_file() else ""
        for index, source in enumerate(re.findall(r"python3?\"? (?:-\w+ )*-c '([^']*)'", text)):
            yield f"{file.relative_to(ROOT)}#{index}", source, OLDEST_SYSTEM_PYTHON


def ansible_programs() -> Iterator[tuple[str, str, tuple[int, int]]]:
    """Yield (name, source, oldest Python) for the Ansible modules and their helpers."""
    for file in [*sorted(ROOT.glob("plugins/module*/**/*.py")), ROOT / "b2ct/deploy/on_host.py"]:
        oldest = (
            OLDEST_SYSTEM_PYTHON
            if file.is_relative_to(ROOT / "plugins/module_utils/node")
            else OLDEST_ANSIBLE_PYTHON
        )
        yield str(file.relative_to(ROOT)), file.read_text(), oldest


def version_violations(text: str, oldest: tuple[int, int]) -> str:
    """Describe the features of a program that ``oldest`` lacks; return "" if there are none."""
    for node in ast.walk(ast.parse(text)):  # vermin misses a union of types in a call
        is_isinstance = isinstance(node, ast.Call) and ast.unparse(node.func) == "isinstance"
        if is_isinstance and isinstance(node.args[1], ast.BinOp):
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
        (sent_programs, "b2ct/opennebula/desktop/on_frontend.py"),
        (python_in_shell_scripts, "roles/network/files/network-transaction"),
        (ansible_programs, "plugins/modules/network_stage.py"),
    ],
)
def test_programs_run_with_the_oldest_python(programs, example: str) -> None:
    """``example`` is a program that must be found, to prove that the search works."""
    violations_by_name = {
        name: version_violations(text, oldest) for name, text, oldest in programs()
    }
    assert any(name.startswith(example) for name in violations_by_name)
    assert {name: violations for name, violations in violations_by_name.items() if violations} == {}


@pytest.mark.parametrize(
    "text",
    [
        "import subprocess\nsubprocess.run([], text=True)",
        "(a := 1)",
        "def f(a: dict[str, int]): ...",
    ],
)
def test_features_between_python_3_7_and_3_9_fail_only_on_3_6(text: str) -> None:
    assert version_violations(text, OLDEST_SYSTEM_PYTHON)
    assert not version_violations(text, OLDEST_ANSIBLE_PYTHON)
