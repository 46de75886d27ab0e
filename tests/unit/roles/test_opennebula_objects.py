"""The role ``opennebula_objects`` and its modules through Ansible itself, with the example site."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.doubles.oned import Oned
from tests.support.opennebula.fixtures import Cloud, cloud
from tests.support.opennebula.objects_role import BELLE, played

__all__ = ["cloud"]  # for pytest


@pytest.mark.slow
def test_example_site_twice_through_ansible(cloud: Cloud, tmp_path: Path) -> None:
    oned: Oned = cloud.oned
    told = played(cloud, tmp_path, "--check")
    assert told["control1"]["changed"] > 10
    assert oned.changes() == []
    # Ansible's own strategy shows more commands, and no password may be in them.
    first = played(cloud, tmp_path, strategy={})
    assert first["control1"]["changed"] > 10
    assert first["control2"]["changed"] == 0, "only the first front-end speaks to oned"
    world = oned.world
    assert {one["name"] for one in world.pool("host").values()} == {"node1", "node2", "node3"}
    public = cloud.one("vn", "public")
    assert public is not None
    assert public["ranges"][0]["IP"] == "198.51.100.100"
    assert public["ranges"][0]["SIZE"] == "151"
    assert cloud.attributes("vn", "public")["BRIDGE"] == "br-public"
    assert cloud.attributes("vn", "private")["NETWORK_MASK"] == "255.255.0.0"
    assert cloud.attributes("template", "belle")["CONTEXT"]["NETWORK"] == "YES"
    assert cloud.attributes("template", "belle")["SCHED_ACTION"]["TIME"] == "+345600"
    assert world.authenticate(f"belle:{BELLE}") is not None
    assert cloud.one("user", "belle")["quotas"]["VM"][""]["CPU"] == "200"
    assert cloud.one("image", "scratch")["size"] == 20480
    assert cloud.attributes("hook", "host_error")["STATE"] == "ERROR"
    oned.calls.clear()
    second = played(cloud, tmp_path)
    assert second["control1"]["changed"] == 0
    assert oned.changes() == []
    assert played(cloud, tmp_path, "--check")["control1"]["changed"] == 0


@pytest.mark.slow
def test_first_check_before_opennebula_is_installed(cloud: Cloud, tmp_path: Path) -> None:
    cloud.auth_file.unlink()
    cloud.oned.calls.clear()
    assert played(cloud, tmp_path, "--check")["control1"]["changed"] == 0
    assert cloud.oned.calls == []


@pytest.mark.slow
def test_in_a_pair_only_the_machine_with_its_address_speaks_to_oned(
    cloud: Cloud, tmp_path: Path
) -> None:
    cloud.oned.calls.clear()
    played(cloud, tmp_path, more={}, code=2, says="no control node has the address 10.")
    standby = "control2: OpenNebula does not run here, so its objects are left as they are"
    played(cloud, tmp_path, "--limit", "control2", more={}, says=standby)
    assert cloud.oned.calls == [], "nobody holds the example's failover address here"
    address = {"opennebula_objects_failover_address": "127.0.0.1"}
    told = played(cloud, tmp_path, "--limit", "control1", more=address)
    assert told["control1"]["changed"] > 10
    assert cloud.oned.world.named("host", "node1") is not None
