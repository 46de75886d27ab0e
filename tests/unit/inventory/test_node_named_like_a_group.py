"""A node may be named after a service that its site does not have."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.declarations.stages import read_plays
from b2ct.errors import ProblemsError
from b2ct.inventory.groups import OPTIONAL_GROUPS
from b2ct.load import VaultOptions, load_site
from b2ct.remote.fleet import fleet as read_fleet
from tests.support.sites.site_texts import BASE

ROOT = Path(__file__).parents[3]
HOST_PATTERNS = {
    play["hosts"]
    for playbook in (ROOT / "playbooks").glob("*.yml")
    for play in read_plays(playbook)
    if "hosts" in play
}


@pytest.mark.parametrize("name", sorted(group for group in OPTIONAL_GROUPS if "_" not in group))
def test_node_named_like_unused_group_is_deployed_like_any_other(name: str, tmp_path: Path) -> None:
    groups_and_plays = []
    for node in ("node1", name):
        file = tmp_path / node / "site.yml"
        file.parent.mkdir()
        file.write_text(BASE.replace("  node1:", f"  {node}:"))
        fleet = read_fleet(file, (node,), VaultOptions())
        (target,) = fleet.targets
        assert target.variables["b2ct_fqdn"].startswith(f"{node}.")
        assert fleet.matching(node) == [node]
        plays = {pattern for pattern in HOST_PATTERNS if node in fleet.matching(pattern)}
        groups_and_plays.append((target.groups, plays))
    assert groups_and_plays[0] == groups_and_plays[1]


def test_node_named_ha_is_refused_if_site_has_ha_pair(tmp_path: Path) -> None:
    text = (ROOT / "inventories/example/site.yml").read_text()
    (tmp_path / "site.yml").write_text(text.replace("cache1", "ha"))
    with pytest.raises(ProblemsError) as raised:
        load_site(tmp_path)
    assert "nodes.ha: 'ha' is a group of the inventory too" in str(raised.value.problems[0])
