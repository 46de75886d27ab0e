"""Every program is checked, whatever its name: the first line tells its language."""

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
PYTHON = r"#!.*\bpython"
SHELL = r"#!.*\b(ba|da)?sh\b"
#: For each role with templates of shell scripts: a site that uses it, and the group of its hosts.
SITES = {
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
    """Return the first line of each file that git has, or would add."""
    argv = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(argv, cwd=ROOT, text=True).split("\0")
    return {
        name: (ROOT / name).read_bytes().partition(b"\n")[0].decode(errors="replace")
        for name in names
        if (ROOT / name).is_file()
    }


def programs(first_line: str, *suffixes: str) -> set[str]:
    return {
        name
        for name, line in first_lines().items()
        if re.match(first_line, line) or name.endswith(suffixes)
    }


def test_ruff_sees_every_python_program() -> None:
    argv = [sys.executable, "-m", "ruff", "check", "--show-files"]
    seen = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    assert "roles/usage/files/b2ct-cpu-probe" in programs(PYTHON)
    hidden = {name for name in programs(PYTHON, ".py") if str(ROOT / name) not in seen}
    assert not hidden, "add them to extend-include in pyproject.toml"


def test_mypy_sees_every_python_program_but_those_of_tests() -> None:
    seen = set()
    for pattern in tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["files"]:
        for path in ROOT.glob(pattern):
            seen |= {path, *path.resolve().rglob("*.py")}
    hidden = {
        name
        for name in programs(PYTHON, ".py")
        if ROOT / name not in seen and not name.startswith(("tests/", "extensions/", "benchmarks/"))
    }
    assert not hidden, "add them to the files of mypy in pyproject.toml"


def shellcheck(*files: Path | str) -> None:
    argv = ["shellcheck", "--format=gcc", *files]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_shellcheck_finds_nothing_in_scripts() -> None:
    """The parts of the installers' scripts are checked when put together, in tests/unit/render."""
    parts = {name for name in programs("(?!)", ".sh") if name.startswith("kickstart_templates/")}
    scripts = {name for name in programs(SHELL, ".sh") - parts if not name.endswith(".j2")}
    assert "roles/network/files/network-transaction" in scripts
    shellcheck(*sorted(scripts))


def shell_templates(role: str) -> list[str]:
    return sorted(
        name
        for name in programs(SHELL, ".sh.j2")
        if name.startswith(f"roles/{role}/") and name.endswith(".j2")
    )


@pytest.mark.parametrize(
    "role", sorted(path.name for path in (ROOT / "roles").iterdir() if shell_templates(path.name))
)
def test_shellcheck_finds_nothing_in_rendered_templates(role: str, tmp_path: Path) -> None:
    site, group = SITES[role]
    given = inventory(load_site(ROOT / site))
    (hosts,) = (one.hosts for one in given.groups if one.name == group)
    folder = ROOT / "roles" / role
    variables = {"ansible_managed": "Managed by b2ct", **load(folder / "defaults/main.yml")}
    variables |= given.site_variables
    texts = set()
    for host in hosts:
        own = {**variables, **given.host_variables[host], "inventory_hostname": host}
        for file in (*folder.glob("vars/main.yml"), *folder.glob("vars/RedHat.yml")):
            own |= load(file)
        for name in shell_templates(role):
            texts.add((Path(name).stem, evaluate((ROOT / name).read_text(), own)))
    for number, (name, text) in enumerate(sorted(texts)):
        assert "{%" not in text
        first_line = "" if text.startswith("#!") else "#!/bin/sh\n"
        (tmp_path / f"{number}-{name}").write_text(first_line + text)
    # A loop over one word is right if the site has only one.
    shellcheck("--exclude=SC2043", *tmp_path.iterdir())
