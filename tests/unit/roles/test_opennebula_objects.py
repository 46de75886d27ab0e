"""Tests of the ``opennebula_objects`` role, run by the real Ansible with the example site."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.doubles.oned import Oned
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.objects_role import BELLE_PASSWORD, run_objects_role

__all__ = ["cloud"]  # for pytest


@pytest.mark.slow
def test_role_creates_example_sites_objects_and_is_idempotent(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    oned: Oned = cloud.oned
    stats = run_objects_role(cloud, tmp_path, "--check")
    assert stats["control1"]["changed"] > 10
    assert oned.changes() == []
    # Ansible's default strategy logs more commands, and none of them may contain a password.
    first_stats = run_objects_role(cloud, tmp_path, strategy={})
    assert first_stats["control1"]["changed"] > 10
    assert first_stats["control2"]["changed"] == 0, "only the first front-end speaks to oned"
    world = oned.world
    assert {host["name"] for host in world.pool("host").values()} == {"node1", "node2", "node3"}
    public = cloud.find_object("vn", "public")
    assert public is not None
    assert public["ranges"][0]["IP"] == "198.51.100.100"
    assert public["ranges"][0]["SIZE"] == "151"
    assert cloud.attributes("vn", "public")["BRIDGE"] == "br-public"
    assert cloud.attributes("vn", "private")["NETWORK_MASK"] == "255.255.0.0"
    assert cloud.attributes("template", "belle")["CONTEXT"]["NETWORK"] == "YES"
    assert cloud.attributes("template", "belle")["SCHED_ACTION"]["TIME"] == "+345600"
    assert world.authenticate(f"belle:{BELLE_PASSWORD}") is not None
    assert cloud.find_object("user", "belle")["quotas"]["VM"][""]["CPU"] == "200"
    assert cloud.find_object("image", "scratch")["size"] == 20480
    assert cloud.attributes("hook", "host_error")["STATE"] == "ERROR"
    oned.calls.clear()
    second_stats = run_objects_role(cloud, tmp_path)
    assert second_stats["control1"]["changed"] == 0
    assert oned.changes() == []
    assert run_objects_role(cloud, tmp_path, "--check")["control1"]["changed"] == 0


@pytest.mark.slow
def test_check_mode_makes_no_api_calls_before_opennebula_is_installed(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    cloud.auth_file.unlink()
    cloud.oned.calls.clear()
    assert run_objects_role(cloud, tmp_path, "--check")["control1"]["changed"] == 0
    assert cloud.oned.calls == []


@pytest.mark.slow
def test_in_ha_pair_only_the_node_with_the_vip_calls_oned(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    """The test host lacks the example's VIP, so at first no control node is active.

    That fails a run on both nodes, but not one limited to the standby. With 127.0.0.1 as the VIP,
    control1 is active.
    """
    cloud.oned.calls.clear()
    run_objects_role(
        cloud,
        tmp_path,
        extra_variables={},
        code=2,
        expected_output="no control node has the address 10.",
    )
    standby_message = "control2: OpenNebula does not run here, so its objects are left as they are"
    run_objects_role(
        cloud, tmp_path, "--limit", "control2", extra_variables={}, expected_output=standby_message
    )
    assert cloud.oned.calls == [], "nobody holds the example's failover address here"
    local_vip = {"opennebula_objects_failover_address": "127.0.0.1"}
    stats = run_objects_role(cloud, tmp_path, "--limit", "control1", extra_variables=local_vip)
    assert stats["control1"]["changed"] > 10
    assert cloud.oned.world.named("host", "node1") is not None
