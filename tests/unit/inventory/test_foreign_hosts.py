"""In an admin's own Ansible, the playbooks leave other hosts alone, and fail on a bad site.yml."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
import yaml

from b2ct.declarations.stages import read_plays
from b2ct.inventory.groups import GROUP_NAMES
from b2ct.load import VaultOptions
from b2ct.remote.fleet import Login, plain_fleet
from b2ct.verify.plain import prepared
from tests.support.ansible.inventory import EXAMPLE, ROOT, ansible
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

PLAYBOOKS = sorted(file for file in (ROOT / "playbooks").glob("*.yml") if file.stem != "site")
PLAIN = (ROOT / "inventories/plain/hosts.ini").read_text()
#: The example as earlier releases shipped it.
PLAIN_WITHOUT_NODES_GROUP = PLAIN[PLAIN.index("[control]") :]
FOREIGN = "[web]\nforeign1\n[database]\nforeign2\n[cluster]\nforeign3\n"


def hosts_of_each_play(folder: Path, *sources: str) -> list[set[str]]:
    """Return the hosts that Ansible selects for each play of the collection."""
    plays = []
    for file in PLAYBOOKS:
        plays += [{"hosts": play["hosts"]} for play in yaml.safe_load(file.read_text())]
    (folder / "plays.yml").write_text(yaml.safe_dump(plays))
    inventories = [f"--inventory={source}" for source in sources]
    result = ansible("ansible-playbook", *inventories, "--list-hosts", "plays.yml", cwd=folder)
    assert result.returncode == 0, result.stderr
    listings = re.findall(r"hosts \(\d+\):\n((?: {6}\S+\n)*)", result.stdout)
    assert len(listings) == len(plays)
    return [set(listing.split()) for listing in listings]


@pytest.mark.main_path
def test_plays_select_only_the_sites_nodes_and_the_same_as_b2ct_deploy(tmp_path: Path) -> None:
    shutil.copy(EXAMPLE / "site.yml", tmp_path)
    namesakes = sorted(GROUP_NAMES - {"all", "ungrouped", "b2ct_nodes"})
    (tmp_path / "own.ini").write_text("".join(f"[{name}]\nforeign\n" for name in namesakes))
    site = plain_fleet(tmp_path / "site.yml", (), VaultOptions(), Login())
    expected = []
    for file in PLAYBOOKS:
        expected += [set(site.matching(play["hosts"])) for play in read_plays(file)]
    assert {"control1", "control2"} in expected
    assert hosts_of_each_play(tmp_path, "own.ini", "site.yml") == expected


@pytest.mark.parametrize(
    "inventory",
    [
        PLAIN + FOREIGN,
        PLAIN_WITHOUT_NODES_GROUP + FOREIGN,
        PLAIN_WITHOUT_NODES_GROUP + "foreign1\n[b2ct_nodes]\ncontrol1\nnode1\nnode2\ncache1\n",
    ],
    ids=["example", "without the group of nodes", "foreign host in the group cache"],
)
def test_plays_and_verify_select_only_the_nodes_of_a_plain_inventory(
    inventory: str, tmp_path: Path
) -> None:
    (tmp_path / "hosts.ini").write_text(inventory)
    nodes = {"control1", "node1", "node2", "cache1"}
    assert set().union(*hosts_of_each_play(tmp_path, "hosts.ini")) == nodes
    fleet = prepared(plain_fleet(tmp_path / "hosts.ini", (), VaultOptions(), Login()))
    assert {target.name for target in fleet.targets} == nodes


def test_roles_and_playbooks_do_not_read_groups_that_may_have_foreign_hosts() -> None:
    files = [*PLAYBOOKS, *ROOT.glob("roles/**/*.yml")]
    pattern = re.compile(r"\bgroups\['(?!all'|database_restore_here')")
    assert [file for file in files if pattern.search(file.read_text())] == []


@pytest.mark.parametrize(
    ("text", "arguments", "message"),
    [
        (BASE + "nonsense: 1\n", ["own.yml"], "nonsense"),
        (BASE + "a: [\n", ["b2ct.cloud.precheck", "--limit=node1", "--tags=x"], "run: b2ct check"),
        (BASE + "a: [\n", ["b2ct.cloud.precheck", "-i", "own.ini"], "run: b2ct check"),
        ("", ["b2ct.cloud.precheck"], "the inventory has no nodes of b2ct"),
    ],
    ids=["the admin's playbook", "invalid YAML", "beside another inventory", "empty"],
)
def test_bad_site_fails_the_playbook(
    text: str, arguments: list[str], message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Reading an inventory in this process sets it.
    monkeypatch.delenv("ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED", raising=False)
    (tmp_path / "site.yml").write_text(text)
    (tmp_path / "own.ini").write_text("[cache]\nforeign ansible_connection=none\n")
    (tmp_path / "own.yml").write_text("- hosts: all\n")
    result = ansible("ansible-playbook", "-i", "site.yml", *arguments, cwd=tmp_path)
    assert result.returncode != 0
    assert message in result.stderr
    assert "TASK" not in result.stdout


def test_syntax_check_needs_no_inventory(tmp_path: Path) -> None:
    result = ansible("ansible-playbook", "--syntax-check", "b2ct.cloud.precheck", cwd=tmp_path)
    assert result.returncode == 0, result.stderr
