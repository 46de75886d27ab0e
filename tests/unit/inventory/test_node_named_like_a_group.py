"""A node may be named after a service that its site does not have."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from b2ct.errors import ProblemsError
from b2ct.inventory.groups import OPTIONAL_GROUPS
from b2ct.load import VaultOptions, load_site
from b2ct.remote.fleet import fleet as read_fleet
from tests.support.sites.site_texts import BASE

ROOT = Path(__file__).parents[3]
PATTERNS = {
    play["hosts"]
    for playbook in (ROOT / "playbooks").glob("*.yml")
    for play in yaml.safe_load(playbook.read_text())
    if "hosts" in play
}


@pytest.mark.parametrize("name", sorted(one for one in OPTIONAL_GROUPS if "_" not in one))
def test_it_is_deployed_like_any_other(name: str, tmp_path: Path) -> None:
    found = []
    for node in ("node1", name):
        file = tmp_path / node / "site.yml"
        file.parent.mkdir()
        file.write_text(BASE.replace("  node1:", f"  {node}:"))
        fleet = read_fleet(file, (node,), VaultOptions())
        (target,) = fleet.targets
        assert target.variables["b2ct_fqdn"].startswith(f"{node}.")
        assert fleet.matching(node) == [node]
        plays = {pattern for pattern in PATTERNS if node in fleet.matching(pattern)}
        found.append((target.groups, plays))
    assert found[0] == found[1]


def test_it_is_refused_at_a_site_with_the_service(tmp_path: Path) -> None:
    text = (ROOT / "inventories/example/site.yml").read_text()
    (tmp_path / "site.yml").write_text(text.replace("cache1", "ha"))
    with pytest.raises(ProblemsError) as raised:
        load_site(tmp_path)
    assert "nodes.ha: 'ha' is a group of the inventory too" in str(raised.value.problems[0])
