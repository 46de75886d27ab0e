"""Import layering, as defined by the import-linter contracts in pyproject.toml."""

from __future__ import annotations

import ast
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

#: A file, the text to append to it, and the message that import-linter must then print.
VIOLATIONS = [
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
    ("b2ct/data.py", "import ansible_collections", "b2ct.data -> ansible_collections"),
    ("iso_builder/pe.py", "from b2ct import errors", "iso_builder.pe -> b2ct.errors"),
    ("iso_builder/mbr.py", "import iso_builder.usb", "iso_builder.mbr -> iso_builder.usb"),
]


def lint_imports(folder: Path) -> tuple[int, str]:
    """Run import-linter in a folder; return its exit code and output."""
    result = subprocess.run(
        [Path(sys.executable).with_name("lint-imports"), "--no-cache"],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return result.returncode, result.stdout + result.stderr


def test_no_module_imports_from_a_higher_layer() -> None:
    exit_code, output = lint_imports(ROOT)
    assert exit_code == 0, output


@pytest.fixture(scope="module")
def violations_report(tmp_path_factory: pytest.TempPathFactory) -> tuple[int, str]:
    """Return import-linter's exit code and output for a source copy with all VIOLATIONS."""
    folder = tmp_path_factory.mktemp("faults")
    shutil.copy(ROOT / "pyproject.toml", folder)
    for package in ("b2ct", "iso_builder"):
        shutil.copytree(ROOT / package, folder / package, ignore=shutil.ignore_patterns("*.pyc"))
    for name, text, _ in VIOLATIONS:
        with (folder / name).open("a") as file:
            file.write(f"{text}\n")
    return lint_imports(folder)


@pytest.mark.parametrize("message", [message for _, _, message in VIOLATIONS])
def test_import_linter_reports_injected_violation(
    violations_report: tuple[int, str], message: str
) -> None:
    exit_code, output = violations_report
    assert exit_code == 1
    assert message in " ".join(output.split())


def test_only_cli_module_calls_exit() -> None:
    offenders = []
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
                offenders.append(f"{path.relative_to(ROOT)}:{node.lineno}")
    assert offenders == []
