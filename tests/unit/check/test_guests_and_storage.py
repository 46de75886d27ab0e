"""What `b2ct check` says about storage that virtual machines reach, and what NAT closes."""

from __future__ import annotations

from ipaddress import IPv4Address
from pathlib import Path

import pytest

from b2ct.derived.equipment import infrastructure_endpoints
from b2ct.derived.reach import blocked_subnets
from b2ct.load import load_site, read_site
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.storage_clients import CEPH, FENCED_HARDWARE, IN_CEPH, SAN, SHARED

GUESTS = "service: {ipv4: {vm_ranges: [{first: 10.20.0.100, last: 10.20.0.199}]}}"
BRIDGED = "box: {attach: {service: {bridge: br-service}}, fence: [{agent: fence_b2ctlab}]}"
AUTO = "NFS_AUTO_ENABLE: true, NFS_AUTO_HOST: filer, NFS_AUTO_PATH: /one"


def store(attributes: str) -> str:
    return f"datastores: {{more: {{ds_mad: fs, tm_mad: qcow2, attributes: {{{attributes}}}}}}}"


def iscsi(more: str = "") -> dict[str, str]:
    target = f"portals: [10.20.0.9], targets: [iqn.2001-04.org.example:a], {more}"
    return {
        "san": SAN.replace("fc", f"iscsi, iscsi: {{{target}}}").replace("01'}", "01', paths: 1}")
    }


def told(folder: Path, cloud: str, *, guests: bool = True, **sections: str) -> list[str]:
    shared = {"networks": GUESTS, "hardware": BRIDGED} if guests else {"hardware": FENCED_HARDWARE}
    file = write_site(folder, cloud, **shared, **sections)
    assert check_site(file)[0] == []
    return [one.message for one in read_site(file).notes if "VMs of" in one.message]


REACHED = {
    "nfs.one.source": (SHARED, {"nfs": "one: {source: 'filer:/one'}"}),
    "nfs.two.source": (SHARED, {"nfs": "two: {source: '10.20.0.9:/one', mount: /srv/soft}"}),
    "nfs.far.source": (SHARED, {"nfs": "far: {source: '10.50.0.9:/one'}"}),
    "opennebula.datastores.more.attributes.NFS_AUTO_HOST": (store(AUTO), {}),
    "san.iscsi.portals": ("{}", iscsi()),
    "ceph.monitors": (IN_CEPH, {"ceph": CEPH.replace("198.51.100.7", "10.20.0.9")}),
}


@pytest.mark.parametrize("place", REACHED)
def test_storage_on_a_network_with_guests_is_noted(tmp_path: Path, place: str) -> None:
    cloud, sections = REACHED[place]
    (note,) = told(tmp_path, cloud, **sections)
    assert note.startswith(f"{place}: ") and "VMs of 'service'" in note
    assert told(tmp_path, cloud, guests=False, **sections) == []


@pytest.mark.parametrize(
    "sections",
    [{"nfs": "one: {source: 'filer:/one', options: [sec=krb5p]}"}, iscsi("chap_user: one")],
)
def test_a_server_that_asks_for_a_secret_is_not(tmp_path: Path, sections: dict[str, str]) -> None:
    assert told(tmp_path, SHARED, **sections) == []


def test_a_server_among_the_guests_is_noted(tmp_path: Path) -> None:
    (note,) = told(tmp_path, SHARED, guests=False, nfs="one: {source: '10.30.0.9:/one'}")
    assert "VMs of 'private'" in note


SERVER = "203.0.113.77"
LDAP = f"ldap: {{servers: ['ldaps://{SERVER}'], base: 'dc=a', groups: {{'cn=b,dc=a': users}}}}"
SERVERS = {
    "board": (443, {"hardware": f"box: {{board: {{url: 'https://{SERVER}', user: a}}}}"}),
    "ldap": (636, {"identity": LDAP}),
    "starttls": (389, {"identity": LDAP.replace("ldaps", "ldap")}),
    "sftp": (22, {"backup": f"repository: 'sftp:ada@{SERVER}:/srv/one'"}),
    "sftp url": (2222, {"backup": f"repository: 'sftp://ada@{SERVER}:2222//srv/one'"}),
    "rest": (8000, {"backup": f"repository: 'rest:https://{SERVER}:8000/one'"}),
    "s3": (443, {"backup": f"repository: 's3:{SERVER}/one'"}),
    "mail": (25, {"monitoring": f"mail: {{server: '{SERVER}:25', to: [a@example.org]}}"}),
    "idle": (587, {"usage": "{}", "idle": f"mail: {{server: '{SERVER}:587'}}"}),
    "webhook": (80, {"monitoring": f"webhook: 'http://{SERVER}/hook'"}),
    "nagios": (443, {"monitoring": f"nagios: [{SERVER}]"}),
    "proxy": (3128, {"site": f"proxy: 'http://{SERVER}:3128'"}),
    "keystone": (443, {"rocci": f"keystone: 'https://{SERVER}/'"}),
    "slurm": (6819, {"batch": f"settings: {{AccountingStorageHost: {SERVER}}}"}),
    "bridge": (22, {"opennebula": store(f"BRIDGE_LIST: {SERVER}")}),
    "array": (443, {"opennebula": store(f"NETAPP_HOST: {SERVER}")}),
}


@pytest.mark.parametrize("case", SERVERS)
def test_every_server_of_the_site_is_closed_behind_nat(tmp_path: Path, case: str) -> None:
    port, sections = SERVERS[case]
    site = load_site(write_site(tmp_path, **sections))
    assert (SERVER, port) in {(one.host, one.port) for one in infrastructure_endpoints(site)}
    assert any(IPv4Address(SERVER) in one for one in blocked_subnets(site))


def test_name_and_time_servers_are_closed_but_for_their_ports(tmp_path: Path) -> None:
    site = load_site(write_site(tmp_path, site=f"time_servers: [{SERVER}]"))
    for address in (IPv4Address(SERVER), site.site.dns.servers[0]):
        assert any(address in one for one in blocked_subnets(site))


def test_a_providers_service_is_part_of_the_internet(tmp_path: Path) -> None:
    monitoring = (
        "{webhook: 'https://chat.example.com/a', mail: {server: 'mx.example.org:25', to: [a@b.c]}}"
    )
    file = write_site(tmp_path, monitoring=monitoring, backup="repository: s3:s3.example.com/a")
    names = {one.host for one in infrastructure_endpoints(load_site(file)) if "example" in one.host}
    assert names == {"mx.example.org"}
