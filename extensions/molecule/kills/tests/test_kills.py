"""After a kill at any task, the next deployment ends in the state of an undisturbed one."""

import random
import shutil
import subprocess

import pytest

from tests.containers import kills
from tests.containers.places import SCENARIOS

SITE = SCENARIOS / "kills" / "inventory"
HOSTS = ("control1", "node1")
IN_A_CHANGE = 5
IN_THE_FIRST = 15
#: Changes that only a reload or a restart puts into force.
EDITS = {
    "time_servers: [10.89.0.5]": "time_servers: [10.89.0.5, 10.89.0.6]",
    "MANAGER_TIMER: 15": "MANAGER_TIMER: 20",
    "monitoring: {enabled: true}": "monitoring: {enabled: true, retention_days: 20}",
    "memory: 64MiB": "memory: 65MiB",
}


@pytest.fixture(scope="module")
def undisturbed():
    results = kills.deploy(SITE)
    return kills.changes(results), kills.state(HOSTS)


@pytest.mark.usefixtures("undisturbed")
def test_a_change_of_a_running_site(tmp_path):
    new = shutil.copytree(SITE, tmp_path / "inventory")
    text = (new / "site.yml").read_text()
    for old, edited in EDITS.items():
        assert old in text
        text = text.replace(old, edited, 1)
    (new / "site.yml").write_text(text)
    kills.change_with_kills((SITE, new), HOSTS, (), IN_A_CHANGE)


def test_the_first_deployment(undisturbed):
    changes, expected = undisturbed
    anew = ("shared/destroy.yml", "shared/create.yml", "opennebula/prepare.yml")
    subprocess.run(["ansible-playbook", "-i", SITE, *(SCENARIOS / one for one in anew)], check=True)
    chance = random.Random(IN_THE_FIRST)
    # Each run goes on from the kill before it. A handler need not come again after one.
    tasks = {change[1]: change for change in changes if change[1] not in kills.HANDLERS}
    chosen = chance.sample(list(tasks), IN_THE_FIRST)
    for task in (name for name in tasks if name in chosen):
        kills.deploy(SITE, kill=(tasks[task], chance.random() / 2))
    kills.deploy(SITE)
    assert kills.state(HOSTS) ^ expected == set()
    assert kills.changes(kills.deploy(SITE, "--full")) == []
    subprocess.run([kills.B2CT, "verify", SITE], check=True)
