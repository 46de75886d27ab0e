"""What each release offered, and what users stored with it, still works.

To add a release, see docs/developers/working-on-b2ct.md, Releases and old names. The passwords
and keys in tests/releases protect nothing.
"""

from __future__ import annotations

import json
import lzma
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result
from jinja2 import Template
from packaging.version import Version

from b2ct.cli import main
from b2ct.load import VaultOptions
from b2ct.remote.fleet import fleet
from tests.releases.interface import HERE, RELEASES, interface, stored
from tests.support.node.node_programs import install_program

pytestmark = pytest.mark.integration

CORRECTED = stored(HERE / "corrections.txt")
SITES = sorted(HERE.glob("*/sites/*"))
each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)


@pytest.fixture(scope="module")
def today() -> set[str]:
    return interface()


def b2ct(release: Path, *words: object) -> Result:
    variables = {"B2CT_VAULT_PASSWORD_FILE": str(release / "vault-password.example")}
    return CliRunner().invoke(main, [str(word) for word in words], env=variables)


@each_release
def test_today_s_version_is_later(release: Path) -> None:
    printed = b2ct(release, "--version").stdout.split()[-1]
    assert Version(printed) > Version(release.name), "raise it: b2ct/__init__.py, galaxy.yml"


@each_release
def test_its_interface_is_kept(release: Path, today: set[str]) -> None:
    offered = stored(release / "interface.txt")
    assert offered
    assert sorted(offered - today - CORRECTED) == [], "keep it: see b2ct/compat/old_names.py"


def test_only_what_is_lost_is_listed_as_corrected(today: set[str]) -> None:
    offered = {line for release in RELEASES for line in stored(release / "interface.txt")}
    assert CORRECTED - (offered - today) == set()


@pytest.mark.parametrize("site", SITES, ids=lambda path: f"{path.parts[-3]}-{path.name}")
def test_its_sites_are_accepted(site: Path, tmp_path: Path) -> None:
    done = b2ct(site.parents[1], "check", site)
    assert done.exit_code == 0, done.output
    if (site / "vault.yml").exists():
        done = b2ct(site.parents[1], "kickstart", site, "control1", "-o", tmp_path)
        assert done.exit_code == 0, done.output
        assert "$6$" in "".join(file.read_text() for file in tmp_path.glob("control1*"))


@each_release
@pytest.mark.parametrize(("command", "name"), [("usb", "oemdrv.img"), ("iso", "oemdrv.iso")])
def test_its_media_are_read(release: Path, command: str, name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_bytes(lzma.decompress((release / f"media/{name}.xz").read_bytes()))
    done = b2ct(release, command, "inspect", tmp_path / name, "--json")
    assert done.exit_code == 0, done.output
    assert "OEMDRV" in done.stdout


@each_release
def test_its_group_vars_and_host_vars_count(release: Path) -> None:
    (target,) = fleet(release / "sites/ha2/site.yml", ("control1",), VaultOptions()).targets
    assert target.variables["pair_heartbeat_deadtime"] == 45
    assert target.variables["base_updates"] is False
    assert target.variables["heartbeat_address"] == "10.77.0.5/24", "own playbooks read it"


def test_group_vars_win_over_the_vault_s_passwords_of_users(tmp_path: Path) -> None:
    shutil.copy(HERE.parents[1] / "inventories/example/site.yml", tmp_path)
    (tmp_path / "group_vars").mkdir()
    (tmp_path / "group_vars/all.yml").write_text("opennebula_objects_user_passwords: {belle: x}\n")
    (target,) = fleet(tmp_path / "site.yml", ("control1",), VaultOptions()).targets
    assert target.variables["opennebula_objects_user_passwords"] == {"belle": "x"}


def test_an_old_variable_does_not_undo_today_s(tmp_path: Path) -> None:
    """The role takes the old one over, so that must have the value that wins."""
    site = Path(shutil.copytree(HERE / "0.2.0/sites/ha2", tmp_path / "ha2"))
    (site / "group_vars/ha.yml").write_text("heartbeat_deadtime: 30\n")
    (target,) = fleet(site / "site.yml", ("control1",), VaultOptions()).targets
    assert int(target.variables["heartbeat_deadtime"]) == 45


@each_release
def test_its_own_checks_run(release: Path, tmp_path: Path) -> None:
    site = Path(shutil.copytree(release / "sites/ha2", tmp_path / "ha2"))
    for file in site.glob("checks/*.txt"):  # so named that pytest does not collect them here
        file.rename(file.with_suffix(""))
    with (site / "group_vars/all.yml").open("a") as variables:
        variables.write("ansible_connection: local\nansible_become: false\n")
    report = tmp_path / "report.json"
    done = b2ct(
        release, "verify", site, "control1", "--only", "mine", "--only", "pair", "--json", report
    )
    assert done.exit_code == 0, done.output
    checks = json.loads(report.read_text())["hosts"][0]["checks"]
    assert {"mine", "pair"} <= {one["area"] for one in checks if one["outcome"] == "passed"}


#: The programs that 0.3.0 has installed as single files: today's module, and verbs with options.
PROGRAMS = {
    "/usr/libexec/b2ct/b2ct-passthrough": "passthrough --bind --card --offered",
    "/usr/local/sbin/b2ct-apel": "apel",
    "/usr/local/sbin/b2ct-batch": "batch",
    "/usr/local/sbin/b2ct-batch-shares": "batch_shares",
    "/usr/local/sbin/b2ct-database-dumps": "database_dumps",
    "/usr/local/sbin/b2ct-database-receipts": "database_receipts",
    "/usr/local/sbin/b2ct-fence": "fence",
    "/usr/local/sbin/b2ct-idle": "idle --act --check-mail",
    "/usr/local/sbin/b2ct-metrics": "metrics --nagios",
    "/usr/local/sbin/b2ct-status": "status page --folder --title --url",
    "/usr/local/sbin/b2ct-tls": (
        "tls --check authority --days --key-type --permit --subject approve --names --renew-days"
    ),
    "/usr/local/sbin/b2ct-usage": "usage --days",
    "/usr/local/sbin/b2ct-x509": "x509 --settings",
    "/var/lib/one/remotes/hooks/b2ct/finished_workers": "finished_workers",
    "/var/lib/one/remotes/hooks/b2ct/host_failure": "host_failure --cycles --no-relaunch",
}


@pytest.fixture(scope="module")
def at_path() -> dict[str, str]:
    """Return the program of the nodes' package that a role installs at each path."""
    found = {}
    for file in HERE.parents[1].glob("roles/*/tasks/*.yml"):
        if "b2ct.cloud.node_program:" not in (text := file.read_text()):
            continue
        own = file.parents[1] / "vars/main.yml"
        variables = yaml.safe_load(own.read_text()) if own.exists() else {}
        for task in yaml.safe_load(text):
            if given := task.get("b2ct.cloud.node_program"):
                for item in task.get("loop", [None]):
                    path, name = (
                        Template(given[key]).render(variables, item=item)
                        for key in ("dest", "name")
                    )
                    found[path] = name
    return found


@pytest.mark.parametrize("path", PROGRAMS)
def test_a_program_on_the_nodes_keeps_its_path_and_options(path, at_path, tmp_path) -> None:
    name, *words = PROGRAMS[path].split()
    assert at_path.get(path) == name
    script = install_program(name, tmp_path / "program")
    verb = []
    for word in words:
        if word.startswith("--"):
            assert word in subprocess.check_output([script, *verb, "--help"], text=True).split()
        else:
            verb = [word]
