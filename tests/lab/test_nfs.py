"""Datastores on the Linux NFS server with root_squash: wrong exports, and server outages.

The tests depend on each other and run in order.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from tests.lab.conftest import MakeLab
from tests.lab.packages import install
from tests.lab.runs import StorageLab, b2ct, changes_by_host, until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-nfs")]

MOUNT_POINT = "/var/lib/one/datastores"
MOUNT_UNIT = "var-lib-one-datastores"
AS_ONEADMIN = "setpriv --reuid 9869 --regid 9869 --clear-groups"
SERVER_SETUP_SCRIPT = """\
set -eu
printf '[nfsd]\\ngrace-time=10\\nlease-time=10\\n' >/etc/nfs.conf.d/lab.conf
systemctl restart nfs-server
install -d -m 0750 -o 9869 -g 9869 /srv/one /srv/other
install -d -m 0777 /srv/of-root
"""


class NfsLab(StorageLab):
    """A lab site in which control1 is the NFS server."""

    def export(self, node1_folder: str, options: str = "rw") -> None:
        """Unmount node1, then export /srv/one to control1 and ``node1_folder`` to node1."""
        self.answer("node1", f"systemctl stop {MOUNT_UNIT}.mount")
        exports = f"/srv/one 10.77.0.11(fsid=0,rw)\n{node1_folder} 10.77.0.21(fsid=0,{options})"
        self.output_of("control1", f"echo '{exports}' >/etc/exports && exportfs -r && exportfs -f")

    def assert_stage_fails(self, message: str, limit: str = "node1") -> None:
        """Assert that the storage stage fails with this message on the hosts in ``limit``."""
        exit_code, output = self.play("--limit", limit)
        assert exit_code == 2 and message in output, output

    def verify(self) -> tuple[int, str]:
        """Run the nfs_client checks on node1; return the exit code and output."""
        result = b2ct("verify", str(self.site), "node1", "--only", "nfs_client")
        return result.returncode, result.stdout + result.stderr


@pytest.fixture(scope="module")
def nfs(make_lab: MakeLab) -> NfsLab:
    """Return the lab with NFS installed and /srv/one exported to both nodes."""
    nfs_lab = NfsLab(make_lab("nfs2"))
    packages = {"control1": "nfs-kernel-server", "node1": "nfs-common"}
    with ThreadPoolExecutor() as pool:
        list(pool.map(partial(install, nfs_lab.lab), packages, packages.values()))
    nfs_lab.output_of("control1", SERVER_SETUP_SCRIPT)
    nfs_lab.export("/srv/one")
    return nfs_lab


def test_stage_refuses_to_mount_over_existing_vm_disks(nfs: NfsLab) -> None:
    nfs.output_of(
        "node1", f"mkdir -p {MOUNT_POINT}/0/7; cd {MOUNT_POINT}; touch 0/.monitor 0/7/disk.0"
    )
    nfs.output_of("node1", f"chown 9869:9869 {MOUNT_POINT}")
    nfs.assert_stage_fails(f"would hide {MOUNT_POINT}/0/7/disk.0")
    nfs.output_of("node1", f"rm {MOUNT_POINT}/0/7/disk.0")


def test_stage_rejects_export_owned_by_root(nfs: NfsLab) -> None:
    nfs.export("/srv/of-root")
    nfs.assert_stage_fails("belongs to 0:0, not to oneadmin")


def test_stage_rejects_hosts_that_mount_different_folders(nfs: NfsLab) -> None:
    nfs.export("/srv/other")
    nfs.assert_stage_fails("does not see a file that control1 wrote there", "all")
    assert nfs.output_of("control1", "find /srv -name '.b2ct*'") == ""


def test_all_hosts_share_the_folder_and_a_second_run_changes_nothing(nfs: NfsLab) -> None:
    nfs.export("/srv/one")
    nfs.output_of("node1", f"{AS_ONEADMIN} sh -c 'echo first >{MOUNT_POINT}/disk'")
    for arguments in ((), ("--check", "--diff")):
        exit_code, output = nfs.play(*arguments)
        assert exit_code == 0, output
        assert changes_by_host(output) == {"control1": 0, "node1": 0}, output
    assert nfs.output_of("control1", "ls -A /srv/one; cat /srv/one/disk") == "disk\nfirst"
    exit_code, output = nfs.verify()
    assert exit_code == 0, output


def test_verify_warns_if_libvirt_cannot_enter_the_folder(nfs: NfsLab) -> None:
    """root_squash locks root out, unless the export maps it to oneadmin's group, 9869."""
    assert "with anongid=9869" in " ".join(nfs.verify()[1].split())
    nfs.export("/srv/one", "rw,anongid=9869")
    assert "anongid" not in nfs.verify()[1]


def test_node_boots_during_nfs_outage_and_mounts_when_it_ends(nfs: NfsLab) -> None:
    """During the outage libvirt starts, and no write lands under the empty mount point."""
    # A short mount timeout causes more consecutive failures than systemd's default start limit
    # allows.
    shorten_timeout = (
        f"sed -i s/^TimeoutSec=.*/TimeoutSec=1/ /etc/systemd/system/{MOUNT_UNIT}.mount"
    )
    nfs.output_of(
        "node1", f"systemctl enable libvirtd && systemctl stop {MOUNT_UNIT}.mount && sync"
    )
    nfs.output_of("control1", "systemctl stop nfs-server")
    nfs.lab.power("node1", "reboot")
    nfs.lab.await_ssh(nfs.lab.running.guest("node1"))
    until("libvirt runs", lambda: nfs.answer("node1", "systemctl is-active libvirtd"), limit_s=600)
    show = "systemctl show --value --property"
    mount_failed_at = int(
        nfs.output_of("node1", f"{show} InactiveEnterTimestampMonotonic {MOUNT_UNIT}.mount")
    )
    assert (
        0
        < mount_failed_at
        <= int(nfs.output_of("node1", f"{show} InactiveExitTimestampMonotonic libvirtd"))
    )

    nfs.output_of("node1", f"{shorten_timeout} && systemctl daemon-reload")
    try_writes = (
        f"for n in 1 2 3 4 5 6 7; do touch {MOUNT_POINT}/lost 2>/dev/null && echo written; done; :"
    )
    assert nfs.output_of("node1", try_writes) == ""
    exit_code, output = nfs.verify()
    assert exit_code == 1 and f"{MOUNT_POINT} cannot be used" in output, output
    nfs.assert_stage_fails("10.77.0.11:/ cannot be mounted")

    nfs.output_of("control1", "systemctl start nfs-server")
    read_disk = f"{AS_ONEADMIN} cat {MOUNT_POINT}/disk"
    until("the disk is back", lambda: nfs.answer("node1", read_disk) == "first", limit_s=600)


def test_stage_refuses_to_replace_a_mounted_export_with_another(nfs: NfsLab) -> None:
    nfs.edit_site("10.77.0.11:/", "10.77.0.11:/new")
    nfs.assert_stage_fails(f"10.77.0.11:/ is mounted at {MOUNT_POINT}")


def test_prune_unmounts_a_former_folder_unless_it_is_in_use(nfs: NfsLab) -> None:
    """site.yml takes the mount away from node1, where a process still has a file open.

    Once it is closed, prune removes the mount's units. The bare folder stays unwritable, and the
    server keeps the data.
    """
    nfs.edit_site("options: [vers=4.2]", "nodes: [control1]")
    nfs.output_of(
        "node1",
        f"systemd-run --unit user --service-type exec {AS_ONEADMIN} tail -f {MOUNT_POINT}/disk",
    )
    until(
        "the disk is open", lambda: nfs.answer("node1", "ls -l /proc/$(pidof tail)/fd | grep disk")
    )
    prune_argv = ("prune", str(nfs.site), "node1", "--consent", "--json")
    busy_result = b2ct(*prune_argv)
    assert busy_result.returncode != 0, busy_result.stdout
    nfs.output_of("node1", f"{AS_ONEADMIN} cat {MOUNT_POINT}/disk && systemctl stop user")
    result = b2ct(*prune_argv)
    assert result.returncode == 0 and MOUNT_POINT in json.dumps(json.loads(result.stdout)), (
        result.stderr
    )
    assert (
        nfs.output_of(
            "node1", f"ls /etc/systemd/system | grep -c {MOUNT_UNIT}; find {MOUNT_POINT} -name lost"
        )
        == "0"
    )
    assert nfs.answer("node1", f"{AS_ONEADMIN} touch {MOUNT_POINT}/lost") is None
    assert nfs.output_of("control1", "cat /srv/one/disk") == "first"
