"""The role ``opennebula_objects`` and its modules through Ansible itself, with the example site."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.doubles.oned import Oned
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.objects_role import BELLE_PASSWORD, run_objects_role

__all__ = ["cloud"]  # for pytest


@pytest.mark.slow
def test_example_site_twice_through_ansible(cloud: ModuleCloud, tmp_path: Path) -> None:
    oned: Oned = cloud.oned
    told = run_objects_role(cloud, tmp_path, "--check")
    assert told["control1"]["changed"] > 10
    assert oned.changes() == []
    # Ansible's own strategy shows more commands, and no password may be in them.
    first = run_objects_role(cloud, tmp_path, strategy={})
    assert first["control1"]["changed"] > 10
    assert first["control2"]["changed"] == 0, "only the first front-end speaks to oned"
    world = oned.world
    assert {one["name"] for one in world.pool("host").values()} == {"node1", "node2", "node3"}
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
    second = run_objects_role(cloud, tmp_path)
    assert second["control1"]["changed"] == 0
    assert oned.changes() == []
    assert run_objects_role(cloud, tmp_path, "--check")["control1"]["changed"] == 0


@pytest.mark.slow
def test_first_check_before_opennebula_is_installed(cloud: ModuleCloud, tmp_path: Path) -> None:
    cloud.auth_file.unlink()
    cloud.oned.calls.clear()
    assert run_objects_role(cloud, tmp_path, "--check")["control1"]["changed"] == 0
    assert cloud.oned.calls == []


@pytest.mark.slow
def test_in_a_pair_only_the_machine_with_its_address_speaks_to_oned(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    cloud.oned.calls.clear()
    run_objects_role(
        cloud,
        tmp_path,
        extra_variables={},
        code=2,
        expected_output="no control node has the address 10.",
    )
    standby = "control2: OpenNebula does not run here, so its objects are left as they are"
    run_objects_role(
        cloud, tmp_path, "--limit", "control2", extra_variables={}, expected_output=standby
    )
    assert cloud.oned.calls == [], "nobody holds the example's failover address here"
    address = {"opennebula_objects_failover_address": "127.0.0.1"}
    told = run_objects_role(cloud, tmp_path, "--limit", "control1", extra_variables=address)
    assert told["control1"]["changed"] > 10
    assert cloud.oned.world.named("host", "node1") is not None
