"""`b2ct verify` starts a virtual machine, and its reports show how long each step took."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct import verify
from b2ct.opennebula.trial.vm import STEPS, try_vm
from tests.support.doubles.oned import VmBehaviour
from tests.support.doubles.ssh_vms import SmallCloud, find_or_unpack_sshd, small_cloud
from tests.support.verify.vm_report import verify_with_template

pytestmark = pytest.mark.slow


@pytest.fixture
def cloud(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SmallCloud]:
    with small_cloud(find_or_unpack_sshd(tmp_path), tmp_path) as one:
        monkeypatch.setitem(try_vm.__kwdefaults__, "port", one.ssh.port)
        yield one


def test_the_reports_show_the_steps(cloud: SmallCloud) -> None:
    found, site = verify_with_template(cloud, "small")
    assert found.good, verify.text(found)
    check, closed = (check for check in found.checks if check.area == "vm")
    assert closed.outcome is verify.Outcome.SKIPPED
    assert "its network has the driver bridge" in verify.json_text(found)
    assert [step.title for step in check.steps] == [title for title, _, _ in STEPS]
    page = verify.html(found, site)
    for title, _, _ in STEPS:
        assert title in verify.text(found)
        assert title in page
        assert title in verify.json_text(found)
    assert "The first minute of a virtual machine" in page
    assert cloud.vms == []


def test_a_machine_that_fails_is_a_failed_check(cloud: SmallCloud) -> None:
    cloud.oned.fate = lambda _: VmBehaviour(fails="boot", words="no KVM here")
    found, site = verify_with_template(cloud, "small")
    assert not found.good
    assert "the hypervisor does not start it: " in verify.text(found)
    assert "no KVM here" in verify.html(found, site)


def test_a_port_that_should_be_closed_is_a_failed_check(cloud: SmallCloud) -> None:
    cloud.call("one.vn.update", 0, 'VN_MAD="fw"', 1)
    found, _ = verify_with_template(cloud, "small")
    outcomes = [check.outcome for check in found.checks if check.area == "vm"]
    assert sorted(outcomes) == sorted([verify.Outcome.PASSED, verify.Outcome.FAILED])
    assert "its security groups do not filter" in verify.text(found)


def test_nothing_is_started_unasked(cloud: SmallCloud) -> None:
    """Without a template, and on a front-end that stands by, the check is left out."""
    for template, active in ((None, True), ("small", False)):
        found, _ = verify_with_template(cloud, template, opennebula_frontend_active=active)
        assert found.count(verify.Outcome.SKIPPED) == 2
    assert not cloud.oned.world.pool("vm")


def test_the_standby_of_a_pair_is_not_asked_for_objects(cloud: SmallCloud) -> None:
    address = {"opennebula_frontend_failover_address": "203.0.113.77"}
    found, _ = verify_with_template(cloud, None, "opennebula_objects", **address)
    outcomes = {check.outcome for check in found.checks if check.area == "opennebula_objects"}
    assert outcomes == {verify.Outcome.SKIPPED}, verify.text(found)
