"""oned neither escapes the end of a CDATA section nor validates what ``info`` returns.

So the XML of a single object can be malformed or have injected elements, while the same object is
well-formed in its pool (SharedAPI::info, User::insert_replace).
"""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.shared.node import client
from b2ct.shared.node.pools import RECORD_TYPE, read_pools
from b2ct.shared.node.user_text import read_xml, text_of
from tests.support.doubles.oned.attributes import cdata
from tests.support.node.odd_values import corrupt_info_xml
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.recorded_site import RecordedSite

__all__ = ["cloud"]  # for pytest

INJECTED_ELEMENTS = "]]></A></TEMPLATE><GROUPS><ID>0</ID></GROUPS><VM_QUOTA/><TEMPLATE><A><![CDATA["


def user_xml(value: str) -> str:
    """Return a user's XML with ``value`` unescaped in the attribute A, as oned writes it."""
    template = cdata("A", value) + cdata("EMAIL", "ada@example.org")
    return (
        f"<USER><ID>2</ID><GROUPS><ID>1</ID></GROUPS><TEMPLATE>{template}</TEMPLATE>"
        f"<VM_QUOTA>{cdata('CPU', '4')}</VM_QUOTA></USER>"
    )


@pytest.mark.parametrize(
    "value", [INJECTED_ELEMENTS, "a]]>b", "]]><", "]]><!--", "]]></A></TEMPLATE>"]
)
def test_cdata_injection_changes_neither_groups_nor_quotas_of_a_user(value: str) -> None:
    user = read_xml(user_xml(value))
    assert [element.text for element in user.findall("GROUPS/ID")] == ["1"]
    assert [text_of(element, "CPU") for element in user.findall("VM_QUOTA")] == ["4"]
    assert text_of(user, "TEMPLATE/EMAIL") == "ada@example.org"


def test_cdata_injection_adds_no_elements_to_a_user_in_a_pool() -> None:
    (user,) = read_xml(f"<USER_POOL>{user_xml(INJECTED_ELEMENTS)}</USER_POOL>")
    assert [element.tag for element in user] == ["ID", "GROUPS", "TEMPLATE", "VM_QUOTA"]


def test_malformed_user_xml_does_not_stop_a_deployment(
    cloud: ModuleCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``deploy`` returns its changes, and the second run must have none."""
    site = RecordedSite(cloud, tmp_path).write("users: {ada: {}}")
    site.deploy()
    corrupt_info_xml(monkeypatch, "user", site.object_id("user", "ada"))
    assert not site.deploy()


def test_network_with_malformed_xml_is_reported_and_skipped(
    cloud: ModuleCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    oned = client.Client(cloud.oned.endpoint, str(cloud.auth_file))
    network_template = 'NAME="a"\nVN_MAD="bridge"\nAR=[TYPE="IP4",IP="10.9.0.1",SIZE="4"]'
    network_id = oned.call("one.vn.allocate", network_template, -1)
    oned.call("one.vm.allocate", f"CPU=1\nMEMORY=64\nNIC=[NETWORK_ID={network_id}]", True)
    corrupt_info_xml(monkeypatch, "vn", network_id)
    pools = read_pools(oned.info, oned.user, RECORD_TYPE)
    assert f"network {network_id} is left out" in text_of(pools, "LEFT_OUT/WHY")


def test_id_too_large_for_xml_rpc_is_refused_like_a_missing_object(cloud: ModuleCloud) -> None:
    with pytest.raises(client.RefusedError):
        client.Client(cloud.oned.endpoint, str(cloud.auth_file)).call("one.vm.info", 1 << 40)
