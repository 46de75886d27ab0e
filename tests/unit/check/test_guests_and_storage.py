"""`b2ct check` on storage that VMs can reach, and the servers that NAT blocks for VMs."""

from __future__ import annotations

from ipaddress import IPv4Address
from pathlib import Path

import pytest
import yaml

from b2ct.derived.equipment import infrastructure_endpoints
from b2ct.derived.reach import blocked_subnets
from b2ct.load import load_site, read_site
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.storage_clients import CEPH, FENCED_HARDWARE, IN_CEPH, SAN, SHARED

VMS_ON_SERVICE = "service: {ipv4: {vm_ranges: [{first: 10.20.0.100, last: 10.20.0.199}]}}"
BRIDGED_HARDWARE = "box: {attach: {service: {bridge: br-service}}, fence: [{agent: fence_b2ctlab}]}"
NFS_AUTO_ATTRIBUTES = "NFS_AUTO_ENABLE: true, NFS_AUTO_HOST: filer, NFS_AUTO_PATH: /one"


def datastore_with(attributes: str) -> str:
    return f"datastores: {{more: {{ds_mad: fs, tm_mad: qcow2, attributes: {{{attributes}}}}}}}"


def iscsi_section(extra_settings: str = "") -> dict[str, str]:
    """Return ``{"san": YAML}`` for a SAN whose iSCSI target is on the service network."""
    target = f"portals: [10.20.0.9], targets: [iqn.2001-04.org.example:a], {extra_settings}"
    return {
        "san": SAN.replace("fc", f"iscsi, iscsi: {{{target}}}").replace("01'}", "01', paths: 1}")
    }


def exposure_notes(
    folder: Path, settings: str, *, vms_on_service: bool = True, **sections: str
) -> list[str]:
    """Write a valid site, and return its notes about storage that VMs can reach.

    There are such notes only with ``isolate_vms: false``, which this function adds.
    With ``vms_on_service``, the service network is bridged and has a VM range.
    """
    network_sections = (
        {"networks": VMS_ON_SERVICE, "hardware": BRIDGED_HARDWARE}
        if vms_on_service
        else {"hardware": FENCED_HARDWARE}
    )
    file = write_site(folder, settings, **network_sections, **sections)
    assert not [note for note in read_site(file).notes if "VMs of" in note.message]
    site = yaml.safe_load(file.read_text())
    site.setdefault("opennebula", {})["isolate_vms"] = False
    file.write_text(yaml.safe_dump(site, sort_keys=False))
    assert check_site(file)[0] == []
    return [note.message for note in read_site(file).notes if "VMs of" in note.message]


EXPOSED_STORAGE = {
    "nfs.one.source": (SHARED, {"nfs": "one: {source: 'filer:/one'}"}),
    "nfs.two.source": (SHARED, {"nfs": "two: {source: '10.20.0.9:/one', mount: /srv/soft}"}),
    "nfs.far.source": (SHARED, {"nfs": "far: {source: '10.50.0.9:/one'}"}),
    "opennebula.datastores.more.attributes.NFS_AUTO_HOST": (
        datastore_with(NFS_AUTO_ATTRIBUTES),
        {},
    ),
    "san.iscsi.portals": ("{}", iscsi_section()),
    "ceph.monitors": (IN_CEPH, {"ceph": CEPH.replace("198.51.100.7", "10.20.0.9")}),
}


@pytest.mark.parametrize("setting_path", EXPOSED_STORAGE)
def test_storage_gets_a_note_only_if_vms_share_the_service_network(
    tmp_path: Path, setting_path: str
) -> None:
    settings, sections = EXPOSED_STORAGE[setting_path]
    (note,) = exposure_notes(tmp_path, settings, **sections)
    assert note.startswith(f"{setting_path}: ") and "VMs of 'service'" in note
    assert exposure_notes(tmp_path, settings, vms_on_service=False, **sections) == []


@pytest.mark.parametrize(
    "sections",
    [{"nfs": "one: {source: 'filer:/one', options: [sec=krb5p]}"}, iscsi_section("chap_user: one")],
)
def test_storage_with_kerberos_or_chap_gets_no_exposure_note(
    tmp_path: Path, sections: dict[str, str]
) -> None:
    assert exposure_notes(tmp_path, SHARED, **sections) == []


def test_nfs_server_inside_a_vm_network_gets_a_note(tmp_path: Path) -> None:
    (note,) = exposure_notes(
        tmp_path, SHARED, vms_on_service=False, nfs="one: {source: '10.30.0.9:/one'}"
    )
    assert "VMs of 'private'" in note


SERVER_IP = "203.0.113.77"
LDAP = f"ldap: {{servers: ['ldaps://{SERVER_IP}'], base: 'dc=a', groups: {{'cn=b,dc=a': users}}}}"
SERVER_SETTINGS = {
    "board": (443, {"hardware": f"box: {{board: {{url: 'https://{SERVER_IP}', user: a}}}}"}),
    "ldap": (636, {"identity": LDAP}),
    "starttls": (389, {"identity": LDAP.replace("ldaps", "ldap")}),
    "sftp": (22, {"backup": f"repository: 'sftp:ada@{SERVER_IP}:/srv/one'"}),
    "sftp url": (2222, {"backup": f"repository: 'sftp://ada@{SERVER_IP}:2222//srv/one'"}),
    "rest": (8000, {"backup": f"repository: 'rest:https://{SERVER_IP}:8000/one'"}),
    "s3": (443, {"backup": f"repository: 's3:{SERVER_IP}/one'"}),
    "mail": (25, {"monitoring": f"mail: {{server: '{SERVER_IP}:25', to: [a@example.org]}}"}),
    "idle": (587, {"usage": "{}", "idle": f"mail: {{server: '{SERVER_IP}:587'}}"}),
    "webhook": (80, {"monitoring": f"webhook: 'http://{SERVER_IP}/hook'"}),
    "nagios": (443, {"monitoring": f"nagios: [{SERVER_IP}]"}),
    "proxy": (3128, {"site": f"proxy: 'http://{SERVER_IP}:3128'"}),
    "keystone": (443, {"rocci": f"keystone: 'https://{SERVER_IP}/'"}),
    "slurm": (6819, {"batch": f"settings: {{AccountingStorageHost: {SERVER_IP}}}"}),
    "bridge": (22, {"opennebula": datastore_with(f"BRIDGE_LIST: {SERVER_IP}")}),
    "array": (443, {"opennebula": datastore_with(f"NETAPP_HOST: {SERVER_IP}")}),
}


@pytest.mark.parametrize("case", SERVER_SETTINGS)
def test_every_configured_server_is_blocked_for_vms_behind_nat(tmp_path: Path, case: str) -> None:
    port, sections = SERVER_SETTINGS[case]
    site = load_site(write_site(tmp_path, **sections))
    assert (SERVER_IP, port) in {
        (server.host, server.port) for server in infrastructure_endpoints(site)
    }
    assert any(IPv4Address(SERVER_IP) in subnet for subnet in blocked_subnets(site))


def test_dns_and_ntp_servers_are_in_the_subnets_blocked_by_nat(tmp_path: Path) -> None:
    site = load_site(write_site(tmp_path, site=f"time_servers: [{SERVER_IP}]"))
    for address in (IPv4Address(SERVER_IP), site.site.dns.servers[0]):
        assert any(address in subnet for subnet in blocked_subnets(site))


def test_hosts_outside_the_site_domain_are_not_site_equipment(tmp_path: Path) -> None:
    """The site's domain is example.org, so only its mail server counts as infrastructure."""
    monitoring = (
        "{webhook: 'https://chat.example.com/a', mail: {server: 'mx.example.org:25', to: [a@b.c]}}"
    )
    file = write_site(tmp_path, monitoring=monitoring, backup="repository: s3:s3.example.com/a")
    hosts = {
        server.host
        for server in infrastructure_endpoints(load_site(file))
        if "example" in server.host
    }
    assert hosts == {"mx.example.org"}
