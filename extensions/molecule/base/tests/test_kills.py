"""A killed change of the firewall is finished by the next deployment. `kills` has more of it."""

import shutil

from tests.containers import kills
from tests.containers.places import SCENARIOS


def test_after_a_kill_the_next_deployment_ends_like_a_whole_one(tmp_path):
    # A deployment keeps its lock beside site.yml, and other tests watch the checkout meanwhile.
    old = shutil.copytree(SCENARIOS / "base" / "inventory", tmp_path / "old")
    new = shutil.copytree(old, tmp_path / "inventory")
    settings = new / "group_vars" / "all.yml"
    settings.write_text(settings.read_text().replace('"8080"', '"8082"'))
    kills.change_with_kills((old, new), ("control1", "node1"), ("--stage", "base"), 2)
