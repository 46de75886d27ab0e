"""Oned does not escape the end of a CDATA section, and does not validate what ``info`` returns.

So the description of one object can be ill-formed, or have further elements, while that in its
pool is well-formed (SharedAPI::info, User::insert_replace).
"""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.node import client
from b2ct.node.pools import RECORD_TYPE, read_pools
from b2ct.node.user_text import read_xml, text_of
from tests.support.doubles.oned.attributes import cdata
from tests.support.node.odd_values import corrupt_info_xml
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.recorded_site import RecordedSite

__all__ = ["cloud"]  # for pytest

FURTHER = "]]></A></TEMPLATE><GROUPS><ID>0</ID></GROUPS><VM_QUOTA/><TEMPLATE><A><![CDATA["


def account(value: str) -> str:
    template = cdata("A", value) + cdata("EMAIL", "ada@example.org")
    return (
        f"<USER><ID>2</ID><GROUPS><ID>1</ID></GROUPS><TEMPLATE>{template}</TEMPLATE>"
        f"<VM_QUOTA>{cdata('CPU', '4')}</VM_QUOTA></USER>"
    )


@pytest.mark.parametrize("value", [FURTHER, "a]]>b", "]]><", "]]><!--", "]]></A></TEMPLATE>"])
def test_attributes_change_nothing_else_of_an_account(value: str) -> None:
    user = read_xml(account(value))
    assert [one.text for one in user.findall("GROUPS/ID")] == ["1"]
    assert [text_of(one, "CPU") for one in user.findall("VM_QUOTA")] == ["4"]
    assert text_of(user, "TEMPLATE/EMAIL") == "ada@example.org"


def test_nor_in_a_pool() -> None:
    (user,) = read_xml(f"<USER_POOL>{account(FURTHER)}</USER_POOL>")
    assert [one.tag for one in user] == ["ID", "GROUPS", "TEMPLATE", "VM_QUOTA"]


def test_an_ill_formed_account_stops_no_deployment(
    cloud: ModuleCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = RecordedSite(cloud, tmp_path).write("users: {ada: {}}")
    site.deploy()
    corrupt_info_xml(monkeypatch, "user", site.object_id("user", "ada"))
    assert not site.deploy()


def test_an_ill_formed_network_is_named_and_left_out(
    cloud: ModuleCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    oned = client.Client(cloud.oned.endpoint, str(cloud.auth_file))
    text = 'NAME="a"\nVN_MAD="bridge"\nAR=[TYPE="IP4",IP="10.9.0.1",SIZE="4"]'
    number = oned.call("one.vn.allocate", text, -1)
    oned.call("one.vm.allocate", f"CPU=1\nMEMORY=64\nNIC=[NETWORK_ID={number}]", True)
    corrupt_info_xml(monkeypatch, "vn", number)
    pools = read_pools(oned.info, oned.user, RECORD_TYPE)
    assert f"network {number} is left out" in text_of(pools, "LEFT_OUT/WHY")


def test_a_number_beyond_xml_rpc_is_no_object(cloud: ModuleCloud) -> None:
    with pytest.raises(client.RefusedError):
        client.Client(cloud.oned.endpoint, str(cloud.auth_file)).call("one.vm.info", 1 << 40)
