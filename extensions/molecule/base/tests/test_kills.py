"""The next deployment completes an interrupted firewall change. See also the scenario `kills`."""

import shutil

from tests.containers import kills
from tests.containers.places import SCENARIOS


def test_deployment_after_kill_completes_firewall_change(tmp_path):
    """Change an open port and kill the deployment, twice, at random tasks.

    Each time, the next deployment must reach the state of an uninterrupted one.
    """
    # Use a copy: a deployment creates its lock beside site.yml, and other tests check meanwhile
    # that the checkout does not change.
    old_inventory = shutil.copytree(SCENARIOS / "base" / "inventory", tmp_path / "old")
    new_inventory = shutil.copytree(old_inventory, tmp_path / "inventory")
    settings = new_inventory / "group_vars" / "all.yml"
    settings.write_text(settings.read_text().replace('"8080"', '"8082"'))
    kills.change_with_kills(
        (old_inventory, new_inventory), ("control1", "node1"), ("--stage", "base"), 2
    )
