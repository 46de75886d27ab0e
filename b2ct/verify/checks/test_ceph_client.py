"""Checks of the role ``ceph_client``: OpenNebula's drivers and libvirt can use the cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from testinfra.host import Host

from b2ct.model.clusters.ceph import CONFIGURATION

GROUPS = ("ceph_client",)
KEY_FILE = "/etc/ceph/b2ct.key"
AS_ONEADMIN = "cd / && timeout 60 runuser -u oneadmin -- "


def test_pools(host: Host, variables: Mapping[str, Any]) -> None:
    """oneadmin can use Ceph's pools, as OpenNebula's drivers do"""
    user = variables["ceph_client_user"]
    for pool in variables["ceph_client_pools"]:
        result = host.run(AS_ONEADMIN + "rbd --conf %s --id %s ls %s", CONFIGURATION, user, pool)
        assert result.rc == 0, f"rbd ls {pool} fails: run the stage opennebula, which tells why"


def test_qemu(host: Host) -> None:
    """QEMU has the driver for disks in Ceph"""
    formats = host.check_output("qemu-img --help").partition("Supported")[2].split()
    assert "rbd" in formats, "QEMU does not know rbd: run the stage opennebula"


def test_key(host: Host, variables: Mapping[str, Any]) -> None:
    """libvirt has Ceph's key, and only root and oneadmin can read its file"""
    file = host.file(KEY_FILE)
    assert file.exists, f"{KEY_FILE} is missing: run the stage opennebula"
    assert (file.user, file.group, file.mode) == ("root", "oneadmin", 0o640), (
        f"{KEY_FILE} is too open"
    )
    compare_command = (
        'known=$(virsh -q -c qemu:///system secret-get-value %s) && [ "$known" = "$(cat %s)" ]'
    )
    exit_code = host.run(compare_command, variables["ceph_client_libvirt_uuid"], KEY_FILE).rc
    assert exit_code == 0, (
        "libvirt's secret is missing, or has another key: run the stage opennebula"
    )
