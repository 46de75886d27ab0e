"""After a kill at any task, the next deployment ends in the state of an undisturbed one."""

import random
import shutil
import subprocess

import pytest

from tests.containers import kills
from tests.containers.places import SCENARIOS

SITE = SCENARIOS / "kills" / "inventory"
HOSTS = ("control1", "node1")
KILLS_IN_CHANGE = 5
KILLS_IN_FIRST_DEPLOY = 15
#: Edits of site.yml that take effect only after a service is reloaded or restarted.
EDITS = {
    "time_servers: [10.89.0.5]": "time_servers: [10.89.0.5, 10.89.0.6]",
    "MANAGER_TIMER: 15": "MANAGER_TIMER: 20",
    "monitoring: {enabled: true}": "monitoring: {enabled: true, retention_days: 20}",
    "memory: 64MiB": "memory: 65MiB",
}


@pytest.fixture(scope="module")
def reference_deployment():
    """Deploy without interruption; return the changed tasks and the hosts' resulting state."""
    results = kills.deploy(SITE)
    return kills.changes(results), kills.state(HOSTS)


@pytest.mark.usefixtures("reference_deployment")
def test_interrupted_change_is_completed_by_next_deployment(tmp_path):
    """Kill deployments of edits that need a service reload. No reload may get lost."""
    new_inventory = shutil.copytree(SITE, tmp_path / "inventory")
    text = (new_inventory / "site.yml").read_text()
    for old, edited in EDITS.items():
        assert old in text
        text = text.replace(old, edited, 1)
    (new_inventory / "site.yml").write_text(text)
    kills.change_with_kills((SITE, new_inventory), HOSTS, (), KILLS_IN_CHANGE)


def test_repeatedly_killed_first_deployment_reaches_same_state(reference_deployment):
    """Recreate the hosts, and kill their first deployment at 15 random tasks in turn.

    A last run must reach the state of the uninterrupted reference deployment.
    """
    changes, expected = reference_deployment
    recreate_playbooks = ("shared/destroy.yml", "shared/create.yml", "opennebula/prepare.yml")
    subprocess.run(
        [
            "ansible-playbook",
            "-i",
            SITE,
            *(SCENARIOS / playbook for playbook in recreate_playbooks),
        ],
        check=True,
    )
    rng = random.Random(KILLS_IN_FIRST_DEPLOY)
    # Each run continues where the previous one was killed. Handlers are no kill points, because
    # they need not run again after a kill.
    tasks = {change[1]: change for change in changes if change[1] not in kills.HANDLERS}
    chosen = rng.sample(list(tasks), KILLS_IN_FIRST_DEPLOY)
    for task in (name for name in tasks if name in chosen):
        kills.deploy(SITE, kill=(tasks[task], rng.random() / 2))
    kills.deploy(SITE)
    assert kills.state(HOSTS) ^ expected == set()
    assert kills.changes(kills.deploy(SITE, "--full")) == []
    subprocess.run([kills.B2CT, "verify", SITE], check=True)
