"""Whatever users write into their objects, the readers go on, and print no control codes."""

from __future__ import annotations

import json
import math
from types import SimpleNamespace
from xml.etree.ElementTree import Element

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from b2ct.node.requirements import compile_requirement
from b2ct.node.user_text import amount_of, number_of, read_xml
from b2ct.node.vm_groups import Affinities
from b2ct.opennebula.desktop import exporting
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.placement import Consents, plan_migrations
from b2ct.opennebula.vms.state import VmState, count_vms, read_cloud

pytestmark = pytest.mark.integration

ODD = (
    *("10G", "1e3", "1e999", "nan", "inf", "-inf", "-1", "0x10", "²", "٣", "1_0", "", " 7 ", "."),
    *("9" * 5000, "0" * 5000 + "1", "\x9b2J", "\u202e", "\x1b[2J", "\x00", "\ufffe", "a\nb"),
    *("(" * 5000, "!" * 900 + "ID=1", 'NAME="' + "[" * 5000 + '"', "CURRENT_VMS=" + "9" * 5000),
)
VALUES = st.sampled_from(ODD) | st.text(max_size=9).filter(lambda text: "]]>" not in text)
NAMES = st.sampled_from(("A", "A:B", "XMLNS:A", "A\U00010000", "A\u2070", "B2CT\u2070EPHEMERAL"))
HOST = (
    "<HOST><ID>{0}</ID><NAME>node{0}</NAME><STATE>2</STATE><CLUSTER_ID>0</CLUSTER_ID>"
    "<HOST_SHARE><MAX_CPU>800</MAX_CPU><MAX_MEM>9999999</MAX_MEM></HOST_SHARE><VMS>{1}</VMS></HOST>"
)
POOLS = {
    "host": HOST.format(0, "<ID>0</ID><ID>1</ID>") + HOST.format(1, ""),
    "datastore": "<DATASTORE><ID>0</ID><CLUSTERS><ID>0</ID></CLUSTERS></DATASTORE>",
    "cluster": "<CLUSTER><ID>0</ID></CLUSTER>",
    "vmgroup": "",
}


def machine(number: int, value: str = "1", name: str = "A", depth: int = 1) -> str:
    def some(*tags: str) -> str:
        return "".join(f"<{tag}><![CDATA[{value}]]></{tag}>" for tag in tags)

    disk = f"<DISK><DISK_ID>0</DISK_ID><IMAGE_ID>0</IMAGE_ID>{some('SIZE', 'IMAGE')}</DISK>"
    own = some("ERROR", "USER_PRIORITY", *["SCHED_REQUIREMENTS"] * (value != "1"))
    return (
        f"<VM><ID>{number}</ID>{some('NAME', 'UNAME')}<STATE>3</STATE><LCM_STATE>3</LCM_STATE>"
        f"<TEMPLATE>{some('CPU', 'VCPU', 'MEMORY')}{disk}</TEMPLATE>"
        f"<USER_TEMPLATE>{own}{f'<{name}>' * depth}YES{f'</{name}>' * depth}</USER_TEMPLATE>"
        "<HISTORY_RECORDS><HISTORY><HID>0</HID><DS_ID>0</DS_ID></HISTORY></HISTORY_RECORDS></VM>"
    )


def oned_with(*machines: str | None) -> Oned:
    """Return an oned behind its relay; None is a machine that is too large."""
    asked = []

    def answer(_limit_s: float) -> str:
        method, *arguments = json.loads(asked.pop())
        word = method.split(".")[1].removesuffix("pool")
        if word != "vm":
            return json.dumps(["done", f"<POOL>{POOLS[word]}</POOL>"])
        first, last = arguments[1:3]
        part = machines[max(first, 0) : None if last < 0 else last + 1]
        if None in part:
            return json.dumps(["too large", "the reply is too large"])
        return json.dumps(["done", f"<VM_POOL>{''.join(map(str, part))}</VM_POOL>"])

    return Oned("control1", SimpleNamespace(write=asked.append, read=answer))


@settings(max_examples=60)
@given(VALUES, NAMES, st.sampled_from((1, 3000)))
@example("10G", "A", 1)
@example("\x9b2J", "A", 1)
def test_one_odd_machine_keeps_no_other_from_moving(value: str, name: str, depth: int) -> None:
    text = machine(0, value, name, depth)
    cloud = read_cloud(oned_with(text, machine(1)))
    odd = cloud.vms[0]
    planned = plan_migrations(cloud, {0: {1}, 1: {1}}, Consents())
    moved = [move.machine.number for move in planned.moves]
    assert sorted([*moved, *planned.stuck]) == [0, 1] and 1 in moved
    assert math.isfinite(odd.priority) and min(odd.cpu, odd.memory, odd.disk) >= 0
    assert not odd.is_worker
    chosen, _ = exporting._select_disks(read_xml(text), ())
    assert exporting._hardware_of(read_xml(text)).cpus > 0
    assert "".join((str(odd), odd.error, *planned.stuck.values(), *chosen.values())).isprintable()


@pytest.mark.parametrize("value", ODD, ids=range(len(ODD)))
def test_odd_rules_of_placement(value: str) -> None:
    role = f"<NAME>a</NAME><VMS>1</VMS><HOST_AFFINED><![CDATA[{value}]]></HOST_AFFINED>"
    Affinities([read_xml(f"<VM_GROUP><ROLES><ROLE>{role}</ROLE></ROLES></VM_GROUP>")])
    try:
        met = compile_requirement(value)
    except ValueError:
        return
    assert met(Element("HOST"), ()) in (True, False)


def test_a_machine_that_is_too_large_is_neither_off_nor_gone() -> None:
    oned = oned_with(None, machine(1))
    cloud = read_cloud(oned)
    planned = plan_migrations(cloud, {0: {1}, 1: {1}}, Consents())
    assert [move.machine.number for move in planned.moves] == [1]
    assert "too large" in planned.stuck[0] and cloud.vms[0].state is VmState.BUSY
    assert count_vms(oned) == {"running": 1, "unknown": 1}


@pytest.mark.parametrize(
    ("text", "number", "amount"),
    [
        *(("10G", 10, 10), ("1e3", 1, 1000), (" +.5", -1, 0.5), ("-2", -2, 0), ("1e99", 1, 0)),
        *(("0" * 30 + "7", 7, 7), ("\xa07", -1, 0), ("nan", -1, 0), (str(1 << 63), -1, 1 << 63)),
    ],
)
def test_numbers_are_read_as_cpp_reads_them(text: str, number: int, amount: float) -> None:
    element = read_xml(f"<A><B>{text}</B></A>")
    assert (number_of(element, "B"), amount_of(element, "B")) == (number, amount)
