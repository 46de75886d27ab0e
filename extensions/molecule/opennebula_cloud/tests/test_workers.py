"""Test workers and OpenNebula from outside the site, with b2ct and DIRAC's own client."""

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
from tests.opennebula.compare import CallRecorder, differences
from tests.opennebula.which import is_real
from tests.support.opennebula.dirac import Dirac
from tests.support.waiting import until

SCENARIO = Path(__file__).parents[1]
SITE = SCENARIO / "inventory"
only_real = pytest.mark.skipif(not is_real(), reason="the double's daemon runs no machines")


@pytest.fixture(scope="module", autouse=True)
def _resolve_front_end_name():
    """Add the front-end's name to the session's own /etc/hosts."""
    with (Path(os.environ["B2CT_SESSION_FOLDER"]) / "hosts").open("a") as hosts:
        hosts.write("10.89.0.11 cloud.scenario.example.org\n")


@pytest.fixture(scope="module")
def site():
    return read_site(SITE)


@pytest.fixture(scope="module")
def access(site):
    return read_access(site, VaultOptions(), Login())


def b2ct_json(*args):
    """Run b2ct with ``--json``, accept exit code 0 or 1, and return the parsed output."""
    result = subprocess.run(["b2ct", *args, "--json"], capture_output=True, text=True, check=False)
    assert result.returncode in (0, 1), result.stderr
    return json.loads(result.stdout)


def test_workers_probe_finds_everything_dirac_needs():
    assert b2ct_json("workers", "probe", str(SITE))["good"]


@only_real
def test_vm_try_with_dummy_drivers_fails_only_at_ssh():
    """The dummy drivers pretend to place, copy and start the VM, but no guest really runs."""
    report = b2ct_json("vm", "try", str(SITE), "--template", "machine", "--timeout", "45")
    assert [step["title"] for step in report["steps"]] == [
        "placed by the scheduler", "image copied", "started by the hypervisor",
    ]  # fmt: skip
    assert report["problem"].startswith("it does not answer to ssh"), report
    print(json.dumps(report["steps"]))


@only_real
def test_dirac_refills_quota_after_finished_workers_are_removed(site, access, tmp_path):
    """DIRAC's own client, configured from the handover text, fills the quota of five twice.

    In between, the workers are powered off, and OpenNebula's hook must remove them.
    """
    handover = Handover(site.site, "belle", site.site.workers["belle"], access, with_password=True)
    call = CallRecorder(access.endpoint, f"belle:{access.passwords['belle']}", access.authority)
    with contextlib.closing(Dirac(tmp_path / "dirac", handover)) as dirac:
        for _ in range(2):
            assert dirac.free() == 5
            response = dirac.submit(5)
            assert len(response["Value"]) == 5, response
            assert dirac.free() == 0
            assert "Failed to submit" in dirac.submit(1)["Message"], "the quota allows no sixth one"
            pool = ElementTree.fromstring(call("one.vmpool.info", -2, -1, -1, -1))
            vm_ids = [int(vm.findtext("ID")) for vm in pool]
            for vm_id in vm_ids:
                call.wait_for_vm(vm_id, 3)
            assert _count_pending_changes() == 0, "a deployment changes nothing while workers run"
            started_at = time.monotonic()
            for vm_id in vm_ids:
                call("one.vm.action", "poweroff-hard", vm_id)
            until("the hook has removed them", lambda: dirac.free() == 5)
            print(f"5 workers removed after {time.monotonic() - started_at:.0f} s")


def _count_pending_changes():
    """Run converge.yml in check mode on control1, and return its count of changes."""
    play = SCENARIO / "converge.yml"
    argv = ["ansible-playbook", "--inventory", str(SITE), "--check", "--limit", "control1"]
    result = subprocess.run([*argv, str(play)], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout[-3000:]
    return int(result.stdout.rpartition("changed=")[2].split()[0])


@only_real
def test_mock_oned_responds_like_real_opennebula(access):
    """Check the behaviour of oned that tests with the mock rely on."""
    login = "oneadmin:not-a-real-password"
    assert list(differences(access.endpoint, login, access.authority)) == []
