"""Checks of the role ``nfs_client``: the folders are mounted, and are remounted at boot."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.verify.job import Job

GROUPS = ("nfs_client",)


def test_folders_answer(host: Host, variables: Mapping[str, Any]) -> None:
    """Each NFS folder is mounted, and its server answers"""
    timeout_s = str(2 * variables["nfs_client_timeout"])
    for mount in variables["nfs_client_mounts"]:
        path = mount["path"]
        source = mount["source"]
        # stat --file-system triggers the automount, and the kernel cannot answer it from its cache.
        result = host.run("timeout --signal=KILL %s stat --file-system %s", timeout_s, path)
        assert result.rc == 0, f"{path} cannot be used: check that {source} is there for this node"
        mount_table = host.check_output("findmnt --raw --noheadings --output TARGET,SOURCE")
        assert f"{path} {source}" in mount_table.splitlines(), (
            f"{source} is not mounted at {path}: run the stage storage"
        )


def test_units(host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]) -> None:
    """Each NFS folder is mounted at boot, and again when its server is back"""
    for mount in variables["nfs_client_mounts"]:
        unit = host.check_output("systemd-escape --path %s", mount["path"])
        for name in (f"{unit}.mount", f"{unit}.automount"):
            state = host.run("systemctl is-enabled %s", name).stdout.strip()
            assert state == "enabled", f"{name} is not enabled: run the stage storage"
        if host.run("systemctl is-active %s", f"{unit}.automount").rc != 0:
            warn(f"{mount['path']} is not mounted on demand until the node's next start")


def test_no_way_to_root(
    host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]
) -> None:
    """Setuid programs and devices in NFS folders have no effect"""
    for mount in variables["nfs_client_mounts"]:
        result = host.run(
            "findmnt --noheadings --output VFS-OPTIONS --mountpoint %s", mount["path"]
        )
        # The first line may be that of the automount.
        for line in result.stdout.split()[-1:]:
            effective_options = {
                *line.split(","),
                *(f"no{option}" for option in mount.get("options", ())),
            }
            if missing := [
                option for option in ("nosuid", "nodev") if option not in effective_options
            ]:
                warn(f"{mount['path']} lacks {' and '.join(missing)} until the node's next start")


def test_owner(host: Host, variables: Mapping[str, Any]) -> None:
    """The NFS folders of datastores belong to oneadmin, who can write there"""
    timeout_s = str(2 * variables["nfs_client_timeout"])
    owner = str(variables["nfs_client_owner"])
    for mount in variables["nfs_client_mounts"]:
        if mount.get("datastore"):
            probe = "timeout --signal=KILL %s /usr/libexec/b2ct/nfs-probe %s try %s"
            result = host.run(probe, timeout_s, owner, mount["path"])
            reason = result.stderr.strip() or "the server does not answer"
            assert result.rc == 0, f"{mount['source']}: {reason}"


def test_root_gets_in(
    host: Host, variables: Mapping[str, Any], job: Job, warn: Callable[[str], None]
) -> None:
    """libvirt, which runs as root, finds the disks in the NFS folders of datastores"""
    if "hypervisor" not in job.target.groups:
        # The export may keep root out on other nodes: OpenNebula's drivers run as oneadmin.
        pytest.skip("libvirt runs only on hypervisors")
    timeout_s = str(2 * variables["nfs_client_timeout"])
    owner = variables["nfs_client_owner"]
    for mount in variables["nfs_client_mounts"]:
        if mount.get("datastore"):
            stat_command = "LC_ALL=C timeout --signal=KILL %s stat %s"
            if (
                "Permission denied"
                in host.run(stat_command, timeout_s, f"{mount['path']}/.").stderr
            ):
                warn(
                    f"root cannot enter {mount['path']}, so no VM with a raw disk or a context"
                    f" starts there; export {mount['source']} with anongid={owner}"
                )
