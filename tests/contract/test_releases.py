"""The last release's interface still works, and the files that any release's users made open.

To add a release, see docs/developers/working-on-b2ct.md, Releases. The passwords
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

RELEASED_INTERFACE = stored(HERE / "interface.txt")
INTENDED_REMOVALS = stored(HERE / "corrections.txt")
#: The sites that use retired names, and for each file the text that its refusal asks to replace.
RETIRED_NAMES = {
    HERE / "0.1.0/sites/ha2": {
        "group_vars/all.yml": ("heartbeat_secure_logging", "pair_heartbeat_secure_logging"),
        "group_vars/ha_heartbeat.yml": ("ha_heartbeat", "pair_heartbeat"),
        "host_vars/control1.yml": ("heartbeat_deadtime", "pair_heartbeat_deadtime"),
        "host_vars/control2.yml": ("heartbeat_deadtime", "pair_heartbeat_deadtime"),
    },
    HERE / "0.1.0/sites/ha2p": {
        "group_vars/all.yml": ("control_ha_", "pair_pacemaker_"),
        "group_vars/ha_pacemaker.yml": ("ha_pacemaker", "pair_pacemaker"),
    },
}
SITES = sorted(set(HERE.glob("*/sites/*")) - RETIRED_NAMES.keys())
each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)
since_renaming = pytest.mark.parametrize("release", RELEASES[1:], ids=lambda path: path.name)


@pytest.fixture(scope="module")
def current_interface() -> set[str]:
    return interface()


def run_b2ct(release: Path, *arguments: object) -> Result:
    """Run b2ct with the vault password of a release's example sites."""
    env = {"B2CT_VAULT_PASSWORD_FILE": str(release / "vault-password.example")}
    return CliRunner().invoke(main, [str(arg) for arg in arguments], env=env)


@each_release
def test_current_version_is_higher_than_each_release(release: Path) -> None:
    current_version = run_b2ct(release, "--version").stdout.split()[-1]
    assert Version(current_version) > Version(release.name), (
        "raise it: b2ct/__init__.py, galaxy.yml"
    )


def test_released_interface_is_still_offered(current_interface: set[str]) -> None:
    """Each command, option or variable in interface.txt must still exist."""
    assert RELEASED_INTERFACE
    assert sorted(RELEASED_INTERFACE - current_interface - INTENDED_REMOVALS) == [], (
        "keep it, unless users gain from the break: see docs/developers/working-on-b2ct.md"
    )


def test_corrections_list_only_released_items_that_are_gone(current_interface: set[str]) -> None:
    """corrections.txt (``INTENDED_REMOVALS``) lists the deliberate breaks; none may be stale."""
    assert INTENDED_REMOVALS - (RELEASED_INTERFACE - current_interface) == set()


@pytest.mark.parametrize("released", RETIRED_NAMES, ids=lambda path: path.name)
def test_site_with_retired_names_opens_and_works_once_they_are_replaced(
    released: Path, tmp_path: Path
) -> None:
    release = released.parents[1]
    site = Path(shutil.copytree(released, tmp_path / released.name))
    assert run_b2ct(release, "show", site).exit_code == 0
    refused = run_b2ct(release, "plan", site)
    assert (refused.exit_code, "is now called pair_" in refused.output) == (2, True), refused.output
    problems = json.loads(run_b2ct(release, "check", site, "--json").stdout)["problems"]
    messages = {problem["file"]: problem["message"] for problem in problems}
    for name, (old, new) in RETIRED_NAMES[released].items():
        assert f"is now called {new}" in messages[str(site / name)]
        text = (site / name).read_text()
        (site / name).unlink()
        (site / name.replace(old, new)).write_text(text.replace(old, new))
    assert run_b2ct(release, "check", site).exit_code == 0
    (target,) = fleet(site / "site.yml", ("control1",), VaultOptions()).targets
    assert target.variables["base_updates"] is False


@pytest.mark.parametrize("site", SITES, ids=lambda path: f"{path.parts[-3]}-{path.name}")
def test_released_site_passes_check_and_renders_kickstart(site: Path, tmp_path: Path) -> None:
    """The sites are from earlier releases. ``$6$`` starts the hash of a password from the vault."""
    result = run_b2ct(site.parents[1], "check", site)
    if site.name.endswith("-root-password"):
        # A weak password must be replaced before the next installation, but the site opens.
        assert (result.exit_code, "b2ct vault edit" in result.output) == (2, True)
        assert run_b2ct(site.parents[1], "show", site).exit_code == 0
        return
    assert result.exit_code == 0, result.output
    if (site / "vault.yml").exists():
        result = run_b2ct(site.parents[1], "kickstart", site, "control1", "-o", tmp_path)
        assert result.exit_code == 0, result.output
        assert "$6$" in "".join(file.read_text() for file in tmp_path.glob("control1*"))


@each_release
@pytest.mark.parametrize(("command", "name"), [("usb", "oemdrv.img"), ("iso", "oemdrv.iso")])
def test_released_oemdrv_media_can_be_inspected(
    release: Path, command: str, name: str, tmp_path: Path
) -> None:
    (tmp_path / name).write_bytes(lzma.decompress((release / f"media/{name}.xz").read_bytes()))
    result = run_b2ct(release, command, "inspect", tmp_path / name, "--json")
    assert result.exit_code == 0, result.output
    assert "OEMDRV" in result.stdout


@since_renaming
def test_group_vars_and_host_vars_of_released_site_still_apply(release: Path) -> None:
    (target,) = fleet(release / "sites/ha2/site.yml", ("control1",), VaultOptions()).targets
    assert target.variables["pair_heartbeat_deadtime"] == 45
    assert target.variables["base_updates"] is False


def test_group_vars_override_user_passwords_from_the_vault(tmp_path: Path) -> None:
    shutil.copy(HERE.parents[1] / "inventories/example/site.yml", tmp_path)
    (tmp_path / "group_vars").mkdir()
    (tmp_path / "group_vars/all.yml").write_text("opennebula_objects_user_passwords: {belle: x}\n")
    (target,) = fleet(tmp_path / "site.yml", ("control1",), VaultOptions()).targets
    assert target.variables["opennebula_objects_user_passwords"] == {"belle": "x"}


@since_renaming
def test_custom_checks_of_released_site_still_pass(release: Path, tmp_path: Path) -> None:
    """``mine`` and ``pair`` are the admin's own check modules, stored with the release's site."""
    site = Path(shutil.copytree(release / "sites/ha2", tmp_path / "ha2"))
    for file in site.glob("checks/*.txt"):  # stored as .txt, so that pytest does not collect them
        file.rename(file.with_suffix(""))
    with (site / "group_vars/all.yml").open("a") as vars_file:
        vars_file.write("ansible_connection: local\nansible_become: false\n")
    report = tmp_path / "report.json"
    result = run_b2ct(
        release, "verify", site, "control1", "--only", "mine", "--only", "pair", "--json", report
    )
    assert result.exit_code == 0, result.output
    checks = json.loads(report.read_text())["hosts"][0]["checks"]
    assert {"mine", "pair"} <= {check["area"] for check in checks if check["outcome"] == "passed"}


#: The programs that 0.3.0 installed as single files, by path: the current module name, then each
#: subcommand followed by its options.
RELEASED_PROGRAMS = {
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
def programs_by_path() -> dict[str, str]:
    """Return the node program that the roles install at each path."""
    programs = {}
    for file in HERE.parents[1].glob("roles/*/tasks/*.yml"):
        if "b2ct.cloud.node_program:" not in (text := file.read_text()):
            continue
        vars_file = file.parents[1] / "vars/main.yml"
        variables = yaml.safe_load(vars_file.read_text()) if vars_file.exists() else {}
        for task in yaml.safe_load(text):
            if module_args := task.get("b2ct.cloud.node_program"):
                for item in task.get("loop", [None]):
                    path, name = (
                        Template(module_args[key]).render(variables, item=item)
                        for key in ("dest", "name")
                    )
                    programs[path] = name
    return programs


@pytest.mark.parametrize("path", RELEASED_PROGRAMS)
def test_released_node_program_keeps_its_path_and_options(path, programs_by_path, tmp_path) -> None:
    """An entry is the program's name, then options; a bare word switches to that subcommand."""
    name, *tokens = RELEASED_PROGRAMS[path].split()
    assert programs_by_path.get(path) == name
    script = install_program(name, tmp_path / "program")
    subcommand = []
    for token in tokens:
        if token.startswith("--"):
            assert (
                token in subprocess.check_output([script, *subcommand, "--help"], text=True).split()
            )
        else:
            subcommand = [token]
