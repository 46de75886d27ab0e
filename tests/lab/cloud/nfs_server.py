"""The kernel's NFS server on a guest, and the front-end's access to its export.

The front-end is a container, whose kernel may lack NFS. It mounts the same files through sshfs, as
oneadmin and under the export's name. The nfs_client role accepts such a mount as its own.
"""

from __future__ import annotations

import os
import socket
import stat
import subprocess
from pathlib import Path

from tests.lab.cloud.cloud import LabCloud, until
from tests.lab.cloud.datastore_variants import EXPORT, NFS_NODE
from tests.lab.packages import install

FRONT_END = "control1"
#: The host variables of the NFS server.
FIREWALL = {
    "base_firewall_extra_rules": [{"name": "nfs", "ports": ["2049"], "sources": ["10.20.0.0/24"]}]
}
_SCRIPT = Path(__file__).with_name("nfs-server.sh")
_AS_ONEADMIN = "sudo -n setpriv --reuid 9869 --regid 9869 --clear-groups"
_SFTP = f"{_AS_ONEADMIN} /usr/lib/openssh/sftp-server -d / -u 0"
#: These units of nfs-common would fail in the container.
_KERNEL_NFS_UNITS = (
    "nfs-client.target rpc_pipefs.target run-rpc_pipefs.mount var-lib-nfs-rpc_pipefs.mount"
)


def set_up(cloud: LabCloud) -> None:
    """Install and start the NFS server, unless it already exports the folder."""
    if cloud.answer(NFS_NODE, f"grep {EXPORT} /var/lib/nfs/etab"):
        return
    cloud.output_of(FRONT_END, f"systemctl mask {_KERNEL_NFS_UNITS}")
    for node, package in ((FRONT_END, "sshfs"), (NFS_NODE, "nfs-kernel-server")):
        if not cloud.answer(node, f"dpkg --status {package}"):
            install(cloud.lab, node, package)
    result = cloud.lab.run(NFS_NODE, f"sh -s {EXPORT}", stdin=_SCRIPT.read_text())
    assert result.returncode == 0, result.stderr


def mount_on_front_end(cloud: LabCloud, source: str, path: str) -> None:
    """Mount an export with sshfs until the session ends, unless it is already mounted.

    The front-end is a container whose kernel may lack NFS. sshfs talks to an SFTP server on the NFS
    node through a socket pair, and the mount has the NFS export's name.
    """

    def is_mounted() -> bool:
        return bool(cloud.answer(FRONT_END, f"findmnt --types fuse.sshfs --mountpoint {path}"))

    if is_mounted():
        return
    cloud.output_of(FRONT_END, f"mkdir -p {path}")
    options = f"passive,allow_other,dir_cache=no,fsname={source}"
    if "no_contain_symlinks" in cloud.output_of(FRONT_END, "sshfs --help 2>&1 || true"):
        options += ",no_contain_symlinks"
    client = [*_nsenter_with_fuse(), "sshfs", "-f", "-o", options, source, path]
    server = [*cloud.lab.ssh_argv(NFS_NODE), "--", _SFTP]
    with (cloud.folder / "sshfs.log").open("a") as log:
        for argv, socket_end in zip((client, server), socket.socketpair(), strict=True):
            with socket_end:
                detached = ["setsid", "--fork", *argv]
                subprocess.run(
                    detached, stdin=socket_end, stdout=socket_end, stderr=log, check=True
                )
    until(f"the front-end has {path}; see sshfs.log", is_mounted, limit_s=300)


def _nsenter_with_fuse() -> list[str]:
    """Create /dev/fuse on the front-end; return the argv prefix to run a command there."""
    inspect = ["podman", "inspect", "--format={{.State.Pid}}", FRONT_END]
    pid = int(subprocess.check_output(inspect))
    device = Path(f"/proc/{pid}/root/dev/fuse")
    if not device.exists():
        os.mknod(device, stat.S_IFCHR | 0o600, Path("/dev/fuse").stat().st_rdev)
    return ["nsenter", f"--target={pid}", "--mount", "--pid"]
