"""Who may import whom: the contracts of import-linter in pyproject.toml."""

from __future__ import annotations

import ast
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

#: A file, what is added to it, and what import-linter must say of it.
FAULTS = [
    ("b2ct/inventory/groups.py", "import b2ct.image.local", "inventory.groups -> b2ct.image.local"),
    (
        "b2ct/opennebula/workers/access.py",
        "from b2ct import verify",
        "b2ct.opennebula.workers.access -> b2ct.verify",
    ),
    ("b2ct/image/age.py", "def late():\n    import b2ct.deploy", "image.age -> b2ct.deploy"),
    ("b2ct/errors.py", "if TYPE_CHECKING:\n    import b2ct.model", "b2ct.errors -> b2ct.model"),
    ("b2ct/render/run.py", "from ..inventory import facts", "render.run -> b2ct.inventory.facts"),
    ("b2ct/model/clusters/san.py", "import b2ct.model.site", "No import cycles BROKEN"),
    ("b2ct/attic.py", "", "- b2ct.attic"),
    ("b2ct/deploy/run.py", "import click", "b2ct.deploy.run -> click"),
    ("iso_builder/pe.py", "from b2ct import errors", "iso_builder.pe -> b2ct.errors"),
    ("iso_builder/mbr.py", "import iso_builder.usb", "iso_builder.mbr -> iso_builder.usb"),
]


def lint_imports(folder: Path) -> tuple[int, str]:
    done = subprocess.run(
        [Path(sys.executable).with_name("lint-imports"), "--no-cache"],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


def test_no_import_runs_up() -> None:
    code, output = lint_imports(ROOT)
    assert code == 0, output


@pytest.fixture(scope="module")
def with_faults(tmp_path_factory: pytest.TempPathFactory) -> tuple[int, str]:
    folder = tmp_path_factory.mktemp("faults")
    shutil.copy(ROOT / "pyproject.toml", folder)
    for package in ("b2ct", "iso_builder"):
        shutil.copytree(ROOT / package, folder / package, ignore=shutil.ignore_patterns("*.pyc"))
    for name, text, _ in FAULTS:
        with (folder / name).open("a") as file:
            file.write(f"{text}\n")
    return lint_imports(folder)


@pytest.mark.parametrize("words", [words for _, _, words in FAULTS])
def test_an_import_against_the_order_fails(with_faults: tuple[int, str], words: str) -> None:
    code, output = with_faults
    assert code == 1
    assert words in " ".join(output.split())


def test_only_the_command_line_exits() -> None:
    found = []
    for path in sorted((ROOT / "b2ct").rglob("*.py")) + sorted(
        (ROOT / "iso_builder").rglob("*.py")
    ):
        if path == ROOT / "b2ct/cli.py":
            continue
        for node in ast.walk(ast.parse(path.read_text())):
            if (
                isinstance(node, ast.Call)
                and isinstance(node.func, ast.Attribute)
                and node.func.attr in {"exit", "_exit"}
                and isinstance(node.func.value, ast.Name)
                and node.func.value.id in {"sys", "os"}
            ):
                found.append(f"{path.relative_to(ROOT)}:{node.lineno}")
    assert found == []


def test_the_collection_is_imported_late() -> None:
    """Who imports it before Ansible's loader is there hides it from Ansible: no site can be read.

    Checks of ``b2ct verify`` are imported by pytest when the hosts have been read.
    """
    late = re.compile(r"ansible_collections")
    found = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for path in sorted((ROOT / "b2ct").rglob("*.py"))
        if path.parent != ROOT / "b2ct/verify/checks"
        for node in ast.parse(path.read_text()).body
        if isinstance(node, ast.Import | ast.ImportFrom) and late.search(ast.unparse(node))
    ]
    assert found == []
