"""Whatever users write into their objects, b2ct keeps reading them and prints no control codes."""

from __future__ import annotations

import json
import math
from types import SimpleNamespace
from xml.etree.ElementTree import Element

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from b2ct.opennebula.desktop import exporting
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.placement import Consents, plan_migrations
from b2ct.opennebula.vms.state import VmState, count_vms, read_cloud
from b2ct.shared.node.requirements import compile_requirement
from b2ct.shared.node.user_text import amount_of, number_of, read_xml
from b2ct.shared.node.vm_groups import Affinities

pytestmark = pytest.mark.integration

ODD_VALUES = (
    *("10G", "1e3", "1e999", "nan", "inf", "-inf", "-1", "0x10", "²", "٣", "1_0", "", " 7 ", "."),
    *("9" * 5000, "0" * 5000 + "1", "\x9b2J", "\u202e", "\x1b[2J", "\x00", "\ufffe", "a\nb"),
    *("(" * 5000, "!" * 900 + "ID=1", 'NAME="' + "[" * 5000 + '"', "CURRENT_VMS=" + "9" * 5000),
)
ATTRIBUTE_VALUES = st.sampled_from(ODD_VALUES) | st.text(max_size=9).filter(
    lambda text: "]]>" not in text
)
ATTRIBUTE_NAMES = st.sampled_from(
    ("A", "A:B", "XMLNS:A", "A\U00010000", "A\u2070", "B2CT\u2070EPHEMERAL")
)
HOST_XML = (
    "<HOST><ID>{0}</ID><NAME>node{0}</NAME><STATE>2</STATE><CLUSTER_ID>0</CLUSTER_ID>"
    "<HOST_SHARE><MAX_CPU>800</MAX_CPU><MAX_MEM>9999999</MAX_MEM></HOST_SHARE><VMS>{1}</VMS></HOST>"
)
POOL_XML = {
    "host": HOST_XML.format(0, "<ID>0</ID><ID>1</ID>") + HOST_XML.format(1, ""),
    "datastore": "<DATASTORE><ID>0</ID><CLUSTERS><ID>0</ID></CLUSTERS></DATASTORE>",
    "cluster": "<CLUSTER><ID>0</ID></CLUSTER>",
    "vmgroup": "",
}


def vm_xml(vm_id: int, value: str = "1", name: str = "A", depth: int = 1) -> str:
    """Return a VM with ``value`` in its user-set fields, and ``name`` nested ``depth`` deep."""

    def elements(*tags: str) -> str:
        return "".join(f"<{tag}><![CDATA[{value}]]></{tag}>" for tag in tags)

    disk = f"<DISK><DISK_ID>0</DISK_ID><IMAGE_ID>0</IMAGE_ID>{elements('SIZE', 'IMAGE')}</DISK>"
    user_attributes = elements("ERROR", "USER_PRIORITY", *["SCHED_REQUIREMENTS"] * (value != "1"))
    return (
        f"<VM><ID>{vm_id}</ID>{elements('NAME', 'UNAME')}<STATE>3</STATE><LCM_STATE>3</LCM_STATE>"
        f"<TEMPLATE>{elements('CPU', 'VCPU', 'MEMORY')}{disk}</TEMPLATE>"
        f"<USER_TEMPLATE>{user_attributes}"
        f"{f'<{name}>' * depth}YES{f'</{name}>' * depth}</USER_TEMPLATE>"
        "<HISTORY_RECORDS><HISTORY><HID>0</HID><DS_ID>0</DS_ID></HISTORY></HISTORY_RECORDS></VM>"
    )


def oned_with_vms(*vms: str | None) -> Oned:
    """Return an oned client with a fake relay; ``None`` stands for a VM that is too large."""
    requests = []

    def respond(_limit_s: float) -> str:
        method, *arguments = json.loads(requests.pop())
        object_kind = method.split(".")[1].removesuffix("pool")
        if object_kind != "vm":
            return json.dumps(["done", f"<POOL>{POOL_XML[object_kind]}</POOL>"])
        first, last = arguments[1:3]
        requested_vms = vms[max(first, 0) : None if last < 0 else last + 1]
        if None in requested_vms:
            return json.dumps(["too large", "the reply is too large"])
        return json.dumps(["done", f"<VM_POOL>{''.join(map(str, requested_vms))}</VM_POOL>"])

    return Oned("control1", SimpleNamespace(write=requests.append, read=respond))


@settings(max_examples=60)
@given(ATTRIBUTE_VALUES, ATTRIBUTE_NAMES, st.sampled_from((1, 3000)))
@example("10G", "A", 1)
@example("\x9b2J", "A", 1)
def test_vm_with_odd_values_does_not_block_the_migration_of_another(
    value: str, name: str, depth: int
) -> None:
    """VM 0 has the odd value in all user-set fields, and both VMs are to move to host 1.

    The normal VM 1 must move. VM 0 may be stuck, but its numbers must be sane, and all texts about
    it printable.
    """
    odd_xml = vm_xml(0, value, name, depth)
    cloud = read_cloud(oned_with_vms(odd_xml, vm_xml(1)))
    odd_vm = cloud.vms[0]
    migration_plan = plan_migrations(cloud, {0: {1}, 1: {1}}, Consents())
    moved_ids = [move.machine.number for move in migration_plan.moves]
    assert sorted([*moved_ids, *migration_plan.stuck]) == [0, 1] and 1 in moved_ids
    assert math.isfinite(odd_vm.priority) and min(odd_vm.cpu, odd_vm.memory, odd_vm.disk) >= 0
    assert not odd_vm.is_worker
    exported_disks, _ = exporting._select_disks(read_xml(odd_xml), ())
    assert exporting._hardware_of(read_xml(odd_xml)).cpus > 0
    assert "".join(
        (str(odd_vm), odd_vm.error, *migration_plan.stuck.values(), *exported_disks.values())
    ).isprintable()


@pytest.mark.parametrize("value", ODD_VALUES, ids=range(len(ODD_VALUES)))
def test_odd_affinity_and_requirement_values_raise_only_value_error(value: str) -> None:
    role = f"<NAME>a</NAME><VMS>1</VMS><HOST_AFFINED><![CDATA[{value}]]></HOST_AFFINED>"
    Affinities([read_xml(f"<VM_GROUP><ROLES><ROLE>{role}</ROLE></ROLES></VM_GROUP>")])
    try:
        is_met = compile_requirement(value)
    except ValueError:
        return
    assert is_met(Element("HOST"), ()) in (True, False)


def test_oversized_vm_counts_as_busy_and_stuck_not_as_off_or_gone() -> None:
    """VM 0 (``None``) is too large for oned's reply. Both VMs are to move to host 1."""
    oned = oned_with_vms(None, vm_xml(1))
    cloud = read_cloud(oned)
    migration_plan = plan_migrations(cloud, {0: {1}, 1: {1}}, Consents())
    assert [move.machine.number for move in migration_plan.moves] == [1]
    assert "too large" in migration_plan.stuck[0] and cloud.vms[0].state is VmState.BUSY
    assert count_vms(oned) == {"running": 1, "unknown": 1}


@pytest.mark.parametrize(
    ("text", "expected_number", "expected_amount"),
    [
        *(("10G", 10, 10), ("1e3", 1, 1000), (" +.5", -1, 0.5), ("-2", -2, 0), ("1e99", 1, 0)),
        *(("0" * 30 + "7", 7, 7), ("\xa07", -1, 0), ("nan", -1, 0), (str(1 << 63), -1, 1 << 63)),
    ],
)
def test_numbers_are_parsed_like_the_cpp_code_of_oned_parses_them(
    text: str, expected_number: int, expected_amount: float
) -> None:
    """``number_of`` reads a leading integer, or gives -1. ``amount_of`` a float, or 0."""
    element = read_xml(f"<A><B>{text}</B></A>")
    assert (number_of(element, "B"), amount_of(element, "B")) == (expected_number, expected_amount)
