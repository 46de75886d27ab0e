"""Parts of sites with NFS, Ceph and LVM datastores."""

from __future__ import annotations

SHARED = "datastores: {system: {tm_mad: qcow2}, default: {tm_mad: qcow2}}"
IN_CEPH = "datastores: {system: {tm_mad: ceph}, default: {ds_mad: ceph}}"
CEPH = "{monitors: [198.51.100.7, 'mon2:3300'], fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001}"
SAN = """{transport: fc, driver: lvm, volume_group: vg-one-100,
          luns: {a: {wwid: '350000b2c70000001'}}}"""
FENCED_HARDWARE = "box: {fence: [{agent: fence_b2ctlab}]}"
DATASTORES_PATH = "/var/lib/one/datastores"


def nfs(extra_settings: str = "") -> str:
    """Return the YAML of an NFS mount named ``one``, with extra settings."""
    return f"one: {{source: '198.51.100.9:/export//one/', {extra_settings}}}"
