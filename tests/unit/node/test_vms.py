"""Reading VMs and object pools from oned."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.opennebula.objects import compare
from b2ct.shared.node import client
from b2ct.shared.node.pools import RECORD_TYPE, read_pools
from b2ct.shared.node.user_text import read_xml, write_xml
from b2ct.shared.node.vms import EPHEMERAL, read_vms
from b2ct.shared.opennebula import lost
from tests.support.doubles.oned import Fault
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.recorded_site import RecordedSite

__all__ = ["cloud"]  # for pytest


def test_large_pool_is_read_in_pages_and_an_oversized_vm_is_reported(
    cloud: ModuleCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for size in (9000, 9000, 50000, 9000, 9000, 9000):
        template = f'CPU=0.5\nMEMORY=64\n{EPHEMERAL}="yes"\nNOTE="{"x" * size}"'
        Client(cloud.oned)("one.vm.allocate", template, True)
    monkeypatch.setattr(client, "_MAX_REPLY_BYTES", 30000)
    oned = client.Client(cloud.oned.endpoint, str(tmp_path / "one_auth"))
    left_out: dict[int, str] = {}
    vms_by_id = {vm.vm_id: vm for vm in read_vms(oned, left_out.__setitem__)}
    assert sorted(vms_by_id) == [0, 1, 3, 4, 5]
    assert left_out == {2: "machine 2 is left out: its description is too large"}
    assert (vms_by_id[5].cpu, vms_by_id[5].memory, vms_by_id[5].flag(EPHEMERAL)) == (0.5, 64, True)


def test_oversized_user_is_not_mistaken_for_a_deleted_one(
    cloud: ModuleCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """bob and a cluster leave site.yml; the unreadable ada may still be using the cluster."""
    site = RecordedSite(cloud, tmp_path).write("users: {ada: {}, bob: {}}", "clusters: {old: {}}")
    site.deploy()
    ada = site.object_id("user", "ada")
    site.client.call("one.user.update", ada, f'NOTE="{"x" * 50000}"', 1)
    monkeypatch.setattr(client, "_MAX_REPLY_BYTES", 30000)
    oned = client.Client(cloud.oned.endpoint, str(cloud.auth_file))
    pools = read_pools(oned.info, oned.user, RECORD_TYPE)
    comparison = compare(read_xml(write_xml(pools)), site.write("users: {ada: {}}").variables)
    assert list(comparison.pools.left_out) == [("user", ada)]
    assert ("user", ada) in comparison.record.made
    assert [
        orphan.name for orphan in lost.orphaned_access(comparison) if orphan.kind == "user"
    ] == ["bob"]
    assert [orphan.users for orphan in lost.orphaned_objects(comparison)] == [
        (f"perhaps user {ada} (unreadable)",)
    ]


def test_control_codes_are_removed_from_oned_error_messages(cloud: ModuleCloud) -> None:
    cloud.oned.faults.append(Fault("one.vm.info", "refuse", words="a\x9b2J\x1b\nb"))
    with pytest.raises(client.RefusedError, match=r"a\?2J. b"):
        client.Client(cloud.oned.endpoint, str(cloud.auth_file)).call("one.vm.info", 0)


def test_deeply_nested_xml_is_truncated_so_that_it_can_be_serialized() -> None:
    """Only the root and twelve levels below it are kept."""
    assert write_xml(read_xml("<A>" * 5000 + "x" + "</A>" * 5000)).count("<A") == 13
