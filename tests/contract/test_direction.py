"""b2ct uses the collection. The collection needs b2ct only for a site.yml, through one module."""

from __future__ import annotations

import ast
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct import __version__
from tests.containers.released import COMMITS
from tests.support.ansible.plain import WITHOUT_B2CT

ROOT = Path(__file__).resolve().parents[2]
COPY = ".ansible/collections/ansible_collections/b2ct/cloud"
#: 0.1.0 and 0.2.0 come first; the scenario ``released`` deploys only the later ones.
RELEASE_COMMITS = (
    "1a431a151833e6902bc989c9f233deb6126f3900",
    "d28adf51c7c47e50d3655406284780ff2bf0e4a8",
    *COMMITS,
)
COLLECTION_FOLDERS = ("meta", "playbooks", "plugins", "roles")
#: They serve the inventory of a site.yml, or ``b2ct deploy``.
PLUGINS_THAT_USE_B2CT = {
    "plugins/action/precheck.py",
    "plugins/callback/catch_up.py",
    "plugins/inventory/site.py",
    "plugins/lookup/shared.py",
}


def imports_of_b2ct(file: Path) -> set[str]:
    """Return the modules of b2ct and iso_builder that a file imports."""
    modules = set()
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            modules.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            modules.add(node.module)
    return {name for name in modules if name.partition(".")[0] in {"b2ct", "iso_builder"}}


def test_only_listed_plugins_import_b2ct_and_only_its_plugin_api() -> None:
    imports_by_file = {}
    for file in [*ROOT.glob("plugins/**/*.py"), *ROOT.glob("roles/**/*.py")]:
        if modules := imports_of_b2ct(file):
            imports_by_file[str(file.relative_to(ROOT))] = modules
    assert imports_by_file == {file: {"b2ct.plugin_api"} for file in PLUGINS_THAT_USE_B2CT}


def run(home: Path, *argv: str) -> tuple[int, str]:
    """Run Python as a user with this home directory; return its exit code and output."""
    environment = {name: value for name, value in os.environ.items() if "ANSIBLE" not in name}
    environment |= {
        "HOME": str(home),
        "XDG_STATE_HOME": str(home / "state"),
        "B2CT_LOCK_FILE": str(home / "lock"),
    }
    result = subprocess.run(
        [sys.executable, *argv],
        cwd=home,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    return result.returncode, " ".join((result.stdout + result.stderr).split())


def write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """Return a home directory with a site on localhost, which uses another collection's filter."""
    write(tmp_path / "site/site.yml", (ROOT / "inventories/example/site.yml").read_text())
    write(
        tmp_path / "site/group_vars/all.yml",
        f"ansible_connection: local\nansible_python_interpreter: {sys.executable}\n",
    )
    write(
        tmp_path / "site/host_vars/cache1.yml",
        "precheck_names: []\nprecheck_repositories: []\nprecheck_ports: []\n"
        "precheck_family: ''\nprecheck_major: 0\n"
        "precheck_mounts: \"{{ '/proc' | acme.tools.words }}\"\n",
    )
    write(
        tmp_path / ".ansible/collections/ansible_collections/acme/tools/plugins/filter/words.py",
        "class FilterModule:\n    def filters(self):\n        return {'words': str.split}\n",
    )
    write(
        tmp_path / "site/checks/test_own.py",
        'GROUPS = ("cache",)\n\ndef test_x(host):\n    """It has processes"""\n'
        '    assert host.file("/proc").is_directory\n',
    )
    return tmp_path


def install_copy(home: Path, version: str) -> None:
    """Put today's collection into ~/.ansible, as ansible-galaxy would, under another version."""
    for name in COLLECTION_FOLDERS:
        shutil.copytree(ROOT / name, home / COPY / name)
    write(home / COPY / "MANIFEST.json", json.dumps({"collection_info": {"version": version}}))


def assert_commands_work(home: Path) -> None:
    b2ct = ("-c", "from b2ct.cli import main; main()")
    code, output = run(home, *b2ct, "deploy", "site", "cache1", "--stage", "precheck")
    assert code == 0 and "precheck: done in " in output, output
    code, output = run(home, *b2ct, "verify", "site", "cache1", "--only", "own")
    assert code == 0, output
    code, output = run(home, *b2ct, "status", "site")
    # Nothing is deployed on localhost, so the status has problems.
    assert code in {0, 1} and "cache1" in output, output


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASE_COMMITS, ids=lambda commit: commit[:8])
def test_commands_ignore_an_earlier_releases_collection(home: Path, commit: str) -> None:
    archive = subprocess.check_output(
        ["git", "archive", commit, "galaxy.yml", *COLLECTION_FOLDERS], cwd=ROOT
    )
    (home / COPY).mkdir(parents=True)
    subprocess.run(["tar", "--extract", "--directory", home / COPY], input=archive, check=True)
    assert_commands_work(home)


@pytest.mark.integration
def test_commands_ignore_a_copy_whose_plugins_would_load(home: Path) -> None:
    install_copy(home, __version__)
    write(home / COPY / "roles/precheck/tasks/main.yml", "- ansible.builtin.fail:\n")
    assert_commands_work(home)


@pytest.mark.integration
def test_plain_ansible_names_both_versions_and_the_copys_folder(home: Path) -> None:
    install_copy(home, "99.0.0")
    code, output = run(home, "-m", "ansible.cli.inventory", "-i", "site/site.yml", "--graph")
    assert code != 0
    assert f"{home / COPY} has version 99.0.0" in output
    assert f"b2ct has version {__version__}" in output


@pytest.mark.integration
def test_site_inventory_without_b2ct_says_what_it_needs(home: Path) -> None:
    code, output = run(home, "-c", WITHOUT_B2CT, "inventory", "-i", "site/site.yml", "--graph")
    assert code != 0
    assert "b2ct.cloud.site needs the Python package b2ct" in output


@pytest.mark.integration
def test_network_files_are_rendered_without_b2ct(home: Path) -> None:
    bond = {"name": "bond0", "type": "bond", "mode": "802.3ad", "ipv4": {"method": "dhcp"}}
    bond["routes"] = [{"to": "10.0.0.0/8", "via": "192.0.2.1"}]
    variables = {"devices": [bond], "files": "{{ devices | b2ct.cloud.network_files(*options) }}"}
    for backend, line in (("networkd", "Mode=802.3ad"), ("NetworkManager", "mode=802.3ad")):
        extra = json.dumps(variables | {"options": [backend, "node1", [], []]})
        arguments = ("localhost", "-m", "debug", "-a", "var=files", "-e", extra)
        code, output = run(home, "-c", WITHOUT_B2CT, "adhoc", *arguments)
        assert code == 0 and line in output and "10.0.0.0/8" in output, output
