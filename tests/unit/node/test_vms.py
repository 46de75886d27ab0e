"""The reader of machines and pools."""

from __future__ import annotations

from pathlib import Path

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import lost

from b2ct.node import client
from b2ct.node.pools import RECORD_TYPE, read_pools
from b2ct.node.user_text import read_xml, write_xml
from b2ct.node.vms import EPHEMERAL, read_vms
from b2ct.opennebula.objects import compare
from tests.support.doubles.oned import Fault
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.recorded_site import RecordedSite

__all__ = ["cloud"]  # for pytest


def test_a_large_pool_is_read_in_parts_and_a_large_machine_is_named(
    cloud: ModuleCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for size in (9000, 9000, 50000, 9000, 9000, 9000):
        text = f'CPU=0.5\nMEMORY=64\n{EPHEMERAL}="yes"\nNOTE="{"x" * size}"'
        Client(cloud.oned)("one.vm.allocate", text, True)
    monkeypatch.setattr(client, "_MAX_REPLY_BYTES", 30000)
    oned = client.Client(cloud.oned.endpoint, str(tmp_path / "one_auth"))
    left_out: dict[int, str] = {}
    found = {one.vm_id: one for one in read_vms(oned, left_out.__setitem__)}
    assert sorted(found) == [0, 1, 3, 4, 5]
    assert left_out == {2: "machine 2 is left out: its description is too large"}
    assert (found[5].cpu, found[5].memory, found[5].flag(EPHEMERAL)) == (0.5, 64, True)


def test_an_object_that_is_too_large_is_not_taken_for_gone(
    cloud: ModuleCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = RecordedSite(cloud, tmp_path).write("users: {ada: {}, bob: {}}", "clusters: {old: {}}")
    site.deploy()
    ada = site.object_id("user", "ada")
    site.client.call("one.user.update", ada, f'NOTE="{"x" * 50000}"', 1)
    monkeypatch.setattr(client, "_MAX_REPLY_BYTES", 30000)
    oned = client.Client(cloud.oned.endpoint, str(cloud.auth_file))
    pools = read_pools(oned.info, oned.user, RECORD_TYPE)
    compared = compare(read_xml(write_xml(pools)), site.write("users: {ada: {}}").variables)
    assert list(compared.pools.left_out) == [("user", ada)]
    assert ("user", ada) in compared.record.made
    assert [one.name for one in lost.orphaned_access(compared) if one.kind == "user"] == ["bob"]
    assert [one.users for one in lost.orphaned_objects(compared)] == [
        (f"perhaps user {ada} (unreadable)",)
    ]


def test_a_refusal_has_no_control_codes(cloud: ModuleCloud) -> None:
    cloud.oned.faults.append(Fault("one.vm.info", "refuse", words="a\x9b2J\x1b\nb"))
    with pytest.raises(client.RefusedError, match=r"a\?2J. b"):
        client.Client(cloud.oned.endpoint, str(cloud.auth_file)).call("one.vm.info", 0)


def test_deep_elements_can_be_written() -> None:
    assert write_xml(read_xml("<A>" * 5000 + "x" + "</A>" * 5000)).count("<A") == 13
