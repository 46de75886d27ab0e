"""From outside: what b2ct and DIRAC's own client see of the workers, and of OpenNebula itself."""

import contextlib
import json
import os
import subprocess
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from b2ct.load import VaultOptions, read_site
from b2ct.opennebula.workers.access import read_access
from b2ct.opennebula.workers.handover import Handover
from b2ct.remote.fleet import Login
from tests.opennebula.compare import Calls, differences
from tests.opennebula.which import is_real
from tests.support.opennebula.dirac import Dirac
from tests.support.waiting import until

SCENARIO = Path(__file__).parents[1]
SITE = SCENARIO / "inventory"
only_real = pytest.mark.skipif(not is_real(), reason="the double's daemon runs no machines")


@pytest.fixture(scope="module", autouse=True)
def _name():
    """Let this machine find the front-end by its name, in the session's own /etc/hosts."""
    with (Path(os.environ["B2CT_SESSION_FOLDER"]) / "hosts").open("a") as hosts:
        hosts.write("10.89.0.11 cloud.scenario.example.org\n")


@pytest.fixture(scope="module")
def site():
    return read_site(SITE)


@pytest.fixture(scope="module")
def access(site):
    return read_access(site, VaultOptions(), Login())


def b2ct(*words):
    done = subprocess.run(["b2ct", *words, "--json"], capture_output=True, text=True, check=False)
    assert done.returncode in (0, 1), done.stderr
    return json.loads(done.stdout)


def test_the_workers_user_sees_what_dirac_needs():
    assert b2ct("workers", "probe", str(SITE))["good"]


@only_real
def test_a_trial_machine_comes_as_far_as_the_drivers_pretend():
    """It is placed, copied and started; then nothing answers, and it is removed."""
    told = b2ct("vm", "try", str(SITE), "--template", "machine", "--timeout", "45")
    assert [step["title"] for step in told["steps"]] == [
        "placed by the scheduler", "image copied", "started by the hypervisor",
    ]  # fmt: skip
    assert told["problem"].startswith("it does not answer to ssh"), told
    print(json.dumps(told["steps"]))


@only_real
def test_dirac_starts_workers_again_and_again(site, access, tmp_path):
    """DIRAC's own client, with the texts of the handover; the hook makes room for the next."""
    text = Handover(site.site, "belle", site.site.workers["belle"], access, with_password=True)
    call = Calls(access.endpoint, f"belle:{access.passwords['belle']}", access.authority)
    with contextlib.closing(Dirac(tmp_path / "dirac", text)) as dirac:
        for _ in range(2):
            assert dirac.free() == 5
            answer = dirac.submit(5)
            assert len(answer["Value"]) == 5, answer
            assert dirac.free() == 0
            assert "Failed to submit" in dirac.submit(1)["Message"], "the quota allows no sixth one"
            pool = ElementTree.fromstring(call("one.vmpool.info", -2, -1, -1, -1))
            machines = [int(one.findtext("ID")) for one in pool]
            for number in machines:
                call.vm(number, 3)
            assert _changes() == 0, "a deployment changes nothing while workers run"
            begun = time.monotonic()
            for number in machines:
                call("one.vm.action", "poweroff-hard", number)
            until("the hook has removed them", lambda: dirac.free() == 5)
            print(f"5 workers removed after {time.monotonic() - begun:.0f} s")


def _changes():
    """Compare the site with its cloud, and return how many objects differ."""
    play = SCENARIO / "converge.yml"
    argv = ["ansible-playbook", "--inventory", str(SITE), "--check", "--limit", "control1"]
    done = subprocess.run([*argv, str(play)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-3000:]
    return int(done.stdout.rpartition("changed=")[2].split()[0])


@only_real
def test_the_double_answers_as_this_opennebula(access):
    """What other tests take for granted of oned."""
    login = "oneadmin:not-a-real-password"
    assert list(differences(access.endpoint, login, access.authority)) == []
