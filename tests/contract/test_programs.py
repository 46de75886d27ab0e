"""Every script is linted, whatever its file name: the shebang line determines its language."""

from __future__ import annotations

import functools
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.ansible.templates import evaluate, load

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
PYTHON_SHEBANG = r"#!.*\bpython"
SHELL_SHEBANG = r"#!.*\b(ba|da)?sh\b"
#: For each role with shell script templates: a site that uses the role, and the group of its hosts.
SITE_BY_ROLE = {
    "cvmfs_client": ("extensions/molecule/cvmfs_client/inventory", "cvmfs"),
    "drbd": ("tests/lab/sites/ha2p", "pair_pacemaker"),
    "lvs": ("tests/lab/sites/lvs4", "lvs"),
    "mariadb": ("tests/lab/sites/ha2db", "database"),
    "pair_heartbeat": ("tests/lab/sites/ha2", "pair_heartbeat"),
    "squid": ("extensions/molecule/squid/inventory", "cache"),
    "vm_network": ("extensions/molecule/vm_network/inventory", "vm_network"),
}


@functools.cache
def first_lines() -> dict[str, str]:
    """Return the first line of each file that git tracks or does not ignore."""
    argv = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(argv, cwd=ROOT, text=True).split("\0")
    return {
        name: (ROOT / name).read_bytes().partition(b"\n")[0].decode(errors="replace")
        for name in names
        if (ROOT / name).is_file()
    }


def find_programs(shebang: str, *suffixes: str) -> set[str]:
    """Return the files whose first line matches ``shebang``, or that have any of the suffixes."""
    return {
        name
        for name, line in first_lines().items()
        if re.match(shebang, line) or name.endswith(suffixes)
    }


def test_ruff_sees_every_python_program() -> None:
    argv = [sys.executable, "-m", "ruff", "check", "--show-files"]
    checked_files = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    assert "roles/usage/files/b2ct-cpu-probe" in find_programs(PYTHON_SHEBANG)
    unchecked = {
        name
        for name in find_programs(PYTHON_SHEBANG, ".py")
        if str(ROOT / name) not in checked_files
    }
    assert not unchecked, "add them to extend-include in pyproject.toml"


def test_mypy_covers_every_python_program_outside_tests() -> None:
    checked_files = set()
    for pattern in tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["files"]:
        for path in ROOT.glob(pattern):
            checked_files |= {path, *path.resolve().rglob("*.py")}
    unchecked = {
        name
        for name in find_programs(PYTHON_SHEBANG, ".py")
        if ROOT / name not in checked_files
        and not name.startswith(("tests/", "extensions/", "benchmarks/"))
    }
    assert not unchecked, "add them to the files of mypy in pyproject.toml"


def assert_shellcheck_passes(*files: Path | str) -> None:
    argv = ["shellcheck", "--format=gcc", *files]
    result = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_shellcheck_finds_nothing_in_scripts() -> None:
    """Installer script fragments are skipped: tests/unit/render checks the assembled scripts."""
    fragments = {
        name for name in find_programs("(?!)", ".sh") if name.startswith("kickstart_templates/")
    }
    scripts = {
        name for name in find_programs(SHELL_SHEBANG, ".sh") - fragments if not name.endswith(".j2")
    }
    assert "roles/network/files/network-transaction" in scripts
    assert_shellcheck_passes(*sorted(scripts))


def shell_templates(role: str) -> list[str]:
    return sorted(
        name
        for name in find_programs(SHELL_SHEBANG, ".sh.j2")
        if name.startswith(f"roles/{role}/") and name.endswith(".j2")
    )


@pytest.mark.parametrize(
    "role", sorted(path.name for path in (ROOT / "roles").iterdir() if shell_templates(path.name))
)
def test_shellcheck_finds_nothing_in_rendered_templates(role: str, tmp_path: Path) -> None:
    site, group = SITE_BY_ROLE[role]
    generated = inventory(load_site(ROOT / site))
    (hosts,) = (candidate.hosts for candidate in generated.groups if candidate.name == group)
    role_dir = ROOT / "roles" / role
    variables = {"ansible_managed": "Managed by b2ct", **load(role_dir / "defaults/main.yml")}
    variables |= generated.site_variables
    rendered = set()
    for host in hosts:
        host_vars = {**variables, **generated.host_variables[host], "inventory_hostname": host}
        for file in (*role_dir.glob("vars/main.yml"), *role_dir.glob("vars/RedHat.yml")):
            host_vars |= load(file)
        for name in shell_templates(role):
            rendered.add((Path(name).stem, evaluate((ROOT / name).read_text(), host_vars)))
    for index, (name, text) in enumerate(sorted(rendered)):
        assert "{%" not in text
        shebang = "" if text.startswith("#!") else "#!/bin/sh\n"
        (tmp_path / f"{index}-{name}").write_text(shebang + text)
    # SC2043 warns of a loop over a single item, which is correct if the site has only one.
    assert_shellcheck_passes("--exclude=SC2043", *tmp_path.iterdir())
