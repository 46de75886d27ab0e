"""Tests of the files that the network role writes, for every network layout."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest
from ansible.errors import AnsibleFilterError

from b2ct.derived.interfaces import interfaces
from b2ct.model import Family
from b2ct.shared.network.keyfiles import keyfiles
from b2ct.shared.network.networkd import networkd_files
from tests.support.installers.network_manager import rejected_keyfiles
from tests.support.network.role_files import RELEASES, files_of_layout, role_files
from tests.support.sites.network_sites import NETWORK_LAYOUTS, site_with_layout

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("layout", NETWORK_LAYOUTS)
@pytest.mark.parametrize("family", [Family.EL, Family.DEBIAN])
def test_network_files_match_golden_files(
    layout: str, family: Family, compare_golden: Callable[..., None]
) -> None:
    files = files_of_layout(layout, family)
    text = "".join(f"==> {path} {mode}\n{body}\n" for path, (mode, body) in files.items())
    compare_golden(f"network/{layout}.{family.value}", text)


@pytest.mark.parametrize("layout", NETWORK_LAYOUTS)
@pytest.mark.parametrize("family", [Family.EL, Family.DEBIAN])
def test_role_writes_same_network_files_as_the_installer(layout: str, family: Family) -> None:
    """The role's first line (a "Managed by b2ct" comment) and its extra files are left out."""
    site = site_with_layout(layout, RELEASES[family])
    devices = interfaces(site, site.resolved["node1"])
    macs = {device.name: device.mac or "" for device in devices}
    installer_files = (keyfiles if family is Family.EL else networkd_files)(devices)
    files_from_role = files_of_layout(layout, family)
    assert {file.path: (file.mode, file.text(macs)) for file in installer_files} == {
        path: (mode, text.partition("\n")[2])
        for path, (mode, text) in files_from_role.items()
        if path != "/etc/resolv.conf" and not path.endswith("10-b2ct.conf")
    }


def test_network_manager_accepts_every_keyfile() -> None:
    keyfiles = {
        f"{layout}: {path}": text
        for layout in NETWORK_LAYOUTS
        for path, (_mode, text) in files_of_layout(layout, Family.EL).items()
        if path.endswith(".nmconnection")
    }
    assert rejected_keyfiles(keyfiles) == {}


def test_every_file_starts_with_managed_by_b2ct_comment() -> None:
    files = files_of_layout("vlan-on-lacp-bond", Family.EL) | files_of_layout(
        "vlan-on-lacp-bond", Family.DEBIAN
    )
    assert all(text.startswith("# Managed by b2ct") for _mode, text in files.values())


def manual_variables(**device: Any) -> dict[str, Any]:
    """Return the role variables of a host with one interface and no site.yml."""
    return {
        "network_interfaces": [{"name": "eth0", "type": "card"} | device],
        "network_dns_servers": [],
        "network_dns_search": [],
    }


def test_host_without_site_file_gets_generated_uuid_and_defaults() -> None:
    variables = manual_variables(ipv4={"method": "dhcp"})
    ((_mode, text), *_rest) = role_files(variables, "NetworkManager").values()
    assert re.search(r"^uuid=[0-9a-f-]{36}$", text, re.M)
    assert "interface-name=eth0" in text
    assert "mtu=1500" in text
    assert "dns" not in text


@pytest.mark.parametrize(
    ("device", "message"),
    [
        ({"ipv4": {"method": "static", "address": "10.20.0.300/24"}}, "'10.20.0.300/24' does not"),
        ({"type": "bond"}, "eth0 lacks its mode"),
        ({"type": "vlan"}, "eth0 lacks its parent; eth0 lacks its vlan"),
        ({"controller": "br0"}, "br0, the controller of eth0, is not listed"),
        (
            {"ipv6": {"method": "auto"}, "routes": [{"to": "fd00::/8", "via": "fe80::1%eth0"}]},
            "'fe80::1%eth0' has a zone index",
        ),
    ],
)
def test_invalid_or_incomplete_interface_definition_is_refused(
    device: dict[str, Any], message: str
) -> None:
    with pytest.raises(AnsibleFilterError, match=f"^network_interfaces of node1: {message}"):
        role_files(manual_variables(**device), "networkd")
