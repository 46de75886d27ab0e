"""The tests keep the layout that tests/README.md describes."""

import ast
import subprocess
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: The folders of tests/unit that are not named after a package of b2ct.
OTHER_SOURCES = {
    "iso_builder": "iso_builder",
    "kickstart_templates": "kickstart_templates",
    "node": "plugins/module_utils/node",
    "plugins": "plugins",
    "rigs": "tests",
    "roles": "roles",
}


def python_files(*folders: str) -> list[Path]:
    patterns = [f"{folder}/*.py" for folder in folders]
    argv = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns]
    names = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    return [Path(name) for name in names if (ROOT / name).exists()]


def imported_names(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse((ROOT / file).read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module or ''}.{alias.name}" for alias in node.names)


def test_no_file_imports_a_test_file():
    """Imports from b2ct are exempt: the `b2ct verify` checks are named like tests."""
    files = python_files("tests", "extensions", "benchmarks")
    test_modules = {file.stem for file in files if file.name.startswith("test_")}
    imports = [
        f"{file}: {name}"
        for file in files
        for name in imported_names(file)
        if test_modules.intersection(name.split(".")) and not name.startswith("b2ct.")
    ]
    assert not imports, "move what is shared to tests/support/"


def test_unit_test_folders_mirror_the_source_tree():
    """A test file directly in tests/unit is named after a b2ct module, a folder after a package."""
    for file in python_files("tests/unit"):
        top_entry = file.parts[2]
        if top_entry == file.name:
            assert (ROOT / "b2ct" / top_entry.removeprefix("test_")).is_file(), file
        else:
            assert (ROOT / OTHER_SOURCES.get(top_entry, f"b2ct/{top_entry}")).is_dir(), file


def test_unit_test_folders_contain_no_helper_modules():
    for file in python_files("tests/unit"):
        assert file.name.startswith("test_") or file.name == "conftest.py", file
