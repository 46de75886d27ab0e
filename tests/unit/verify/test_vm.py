"""Tests that ``b2ct verify`` starts a trial VM, and reports how long each step took."""

from __future__ import annotations

import socket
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
    with small_cloud(find_or_unpack_sshd(tmp_path), tmp_path) as simulated_cloud:
        monkeypatch.setitem(try_vm.__kwdefaults__, "port", simulated_cloud.ssh.port)
        yield simulated_cloud


def test_every_report_format_shows_the_steps_of_the_trial_vm(cloud: SmallCloud) -> None:
    result, site = verify_with_template(cloud, "small")
    assert result.good, verify.text(result)
    check, closed_port_check = (check for check in result.checks if check.area == "vm")
    assert closed_port_check.outcome is verify.Outcome.SKIPPED
    assert "its network has the driver bridge" in verify.json_text(result)
    assert [step.title for step in check.steps] == [title for title, _, _ in STEPS]
    page = verify.html(result, site)
    for title, _, _ in STEPS:
        assert title in verify.text(result)
        assert title in page
        assert title in verify.json_text(result)
    assert "The first minute of a virtual machine" in page
    assert cloud.vms == []


def test_trial_vm_that_fails_to_boot_is_a_failed_check(cloud: SmallCloud) -> None:
    cloud.oned.fate = lambda _: VmBehaviour(fails="boot", words="no KVM here")
    result, site = verify_with_template(cloud, "small")
    assert not result.good
    assert "the hypervisor does not start it: " in verify.text(result)
    assert "no KVM here" in verify.html(result, site)


def test_open_port_that_security_groups_should_block_is_a_failed_check(cloud: SmallCloud) -> None:
    """The driver fw promises filtering, but the simulated cloud does not block any port."""
    cloud.call("one.vn.update", 0, 'VN_MAD="fw"', 1)
    result, _ = verify_with_template(cloud, "small")
    outcomes = [check.outcome for check in result.checks if check.area == "vm"]
    assert sorted(outcomes) == sorted([verify.Outcome.PASSED, verify.Outcome.FAILED])
    assert "its security groups do not filter" in verify.text(result)


def test_port_that_security_groups_close_late_is_a_warning(cloud: SmallCloud) -> None:
    """The backlog of the closed port has room for one connection, so later ones are dropped."""
    rule = 'RULE=[RULE_TYPE="inbound",PROTOCOL="tcp",RANGE="64961:65535"]'
    cloud.call("one.secgroup.allocate", f'NAME="site"\n{rule}')
    cloud.call("one.vn.update", 0, 'VN_MAD="fw"\nSECURITY_GROUPS="100"', 1)
    cloud.oned.fate = lambda _: VmBehaviour(booted=3.0)
    with socket.create_server(("127.0.7.1", 64960), backlog=0):
        result, _ = verify_with_template(cloud, "small")
    assert [check.warns for check in result.checks if check.area == "vm"] == [False, True]
    assert "node1 is slow to add the rules" in " ".join(verify.text(result).split())


def test_no_trial_vm_is_started_without_template_or_on_standby(cloud: SmallCloud) -> None:
    """Both VM checks are skipped in either case."""
    for template, active in ((None, True), ("small", False)):
        result, _ = verify_with_template(cloud, template, opennebula_frontend_active=active)
        assert result.count(verify.Outcome.SKIPPED) == 2
    assert not cloud.oned.world.pool("vm")


def test_object_checks_are_skipped_on_standby_of_ha_pair(cloud: SmallCloud) -> None:
    vip_elsewhere = {"opennebula_frontend_failover_address": "203.0.113.77"}
    result, _ = verify_with_template(cloud, None, "opennebula_objects", **vip_elsewhere)
    outcomes = {check.outcome for check in result.checks if check.area == "opennebula_objects"}
    assert outcomes == {verify.Outcome.SKIPPED}, verify.text(result)
