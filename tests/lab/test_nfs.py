"""Datastores on Linux's NFS server, with root_squash: wrong exports, and a server that is away.

The tests build on each other and run in their order.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from tests.lab.conftest import MakeLab
from tests.lab.packages import install
from tests.lab.runs import StorageLab, b2ct, changed, until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-nfs")]

FOLDER = "/var/lib/one/datastores"
UNIT = "var-lib-one-datastores"
ONEADMIN = "setpriv --reuid 9869 --regid 9869 --clear-groups"
SERVER = """\
set -eu
printf '[nfsd]\\ngrace-time=10\\nlease-time=10\\n' >/etc/nfs.conf.d/lab.conf
systemctl restart nfs-server
install -d -m 0750 -o 9869 -g 9869 /srv/one /srv/other
install -d -m 0777 /srv/of-root
"""


class Nfs(StorageLab):
    """The site in its lab."""

    def export(self, to_node1: str, options: str = "rw") -> None:
        """Export /srv/one to control1, and a folder to node1, which then has nothing mounted."""
        self.answer("node1", f"systemctl stop {UNIT}.mount")
        exports = f"/srv/one 10.77.0.11(fsid=0,rw)\n{to_node1} 10.77.0.21(fsid=0,{options})"
        self.said("control1", f"echo '{exports}' >/etc/exports && exportfs -r && exportfs -f")

    def refuses(self, message: str, limit: str = "node1") -> None:
        code, words = self.play("--limit", limit)
        assert code == 2 and message in words, words

    def verify(self) -> tuple[int, str]:
        done = b2ct("verify", str(self.site), "node1", "--only", "nfs_client")
        return done.returncode, done.stdout + done.stderr


@pytest.fixture(scope="module")
def nfs(make_lab: MakeLab) -> Nfs:
    found = Nfs(make_lab("nfs2"))
    packages = {"control1": "nfs-kernel-server", "node1": "nfs-common"}
    with ThreadPoolExecutor() as pool:
        list(pool.map(partial(install, found.lab), packages, packages.values()))
    found.said("control1", SERVER)
    found.export("/srv/one")
    return found


def test_the_disks_of_a_deployed_node_are_not_hidden(nfs: Nfs) -> None:
    nfs.said("node1", f"mkdir -p {FOLDER}/0/7; cd {FOLDER}; touch 0/.monitor 0/7/disk.0")
    nfs.said("node1", f"chown 9869:9869 {FOLDER}")
    nfs.refuses(f"would hide {FOLDER}/0/7/disk.0")
    nfs.said("node1", f"rm {FOLDER}/0/7/disk.0")


def test_a_folder_of_root_is_refused(nfs: Nfs) -> None:
    nfs.export("/srv/of-root")
    nfs.refuses("belongs to 0:0, not to oneadmin")


def test_hosts_that_see_different_folders_are_refused(nfs: Nfs) -> None:
    nfs.export("/srv/other")
    nfs.refuses("does not see a file that control1 wrote there", "all")
    assert nfs.said("control1", "find /srv -name '.b2ct*'") == ""


def test_all_hosts_share_the_folder_and_a_second_run_changes_nothing(nfs: Nfs) -> None:
    nfs.export("/srv/one")
    nfs.said("node1", f"{ONEADMIN} sh -c 'echo first >{FOLDER}/disk'")
    for arguments in ((), ("--check", "--diff")):
        code, words = nfs.play(*arguments)
        assert code == 0, words
        assert changed(words) == {"control1": 0, "node1": 0}, words
    assert nfs.said("control1", "ls -A /srv/one; cat /srv/one/disk") == "disk\nfirst"
    code, words = nfs.verify()
    assert code == 0, words


def test_verify_warns_if_libvirt_cannot_enter_the_folder(nfs: Nfs) -> None:
    assert "with anongid=9869" in " ".join(nfs.verify()[1].split())
    nfs.export("/srv/one", "rw,anongid=9869")
    assert "anongid" not in nfs.verify()[1]


def test_a_node_starts_while_the_server_is_away_and_recovers(nfs: Nfs) -> None:
    # A short wait, and so more failures in a row than systemd's usual limit allows.
    short = f"sed -i s/^TimeoutSec=.*/TimeoutSec=1/ /etc/systemd/system/{UNIT}.mount"
    nfs.said("node1", f"systemctl enable libvirtd && systemctl stop {UNIT}.mount && sync")
    nfs.said("control1", "systemctl stop nfs-server")
    nfs.lab.power("node1", "reboot")
    nfs.lab.await_ssh(nfs.lab.running.guest("node1"))
    until("libvirt runs", lambda: nfs.answer("node1", "systemctl is-active libvirtd"), limit_s=600)
    show = "systemctl show --value --property"
    gave_up = int(nfs.said("node1", f"{show} InactiveEnterTimestampMonotonic {UNIT}.mount"))
    assert 0 < gave_up <= int(nfs.said("node1", f"{show} InactiveExitTimestampMonotonic libvirtd"))

    nfs.said("node1", f"{short} && systemctl daemon-reload")
    writes = f"for n in 1 2 3 4 5 6 7; do touch {FOLDER}/lost 2>/dev/null && echo written; done; :"
    assert nfs.said("node1", writes) == ""
    code, words = nfs.verify()
    assert code == 1 and f"{FOLDER} cannot be used" in words, words
    nfs.refuses("10.77.0.11:/ cannot be mounted")

    nfs.said("control1", "systemctl start nfs-server")
    read = f"{ONEADMIN} cat {FOLDER}/disk"
    until("the disk is back", lambda: nfs.answer("node1", read) == "first", limit_s=600)


def test_another_source_does_not_replace_a_mounted_one(nfs: Nfs) -> None:
    nfs.change("10.77.0.11:/", "10.77.0.11:/new")
    nfs.refuses(f"10.77.0.11:/ is mounted at {FOLDER}")


def test_prune_unmounts_a_former_folder_unless_it_is_in_use(nfs: Nfs) -> None:
    nfs.change("options: [vers=4.2]", "nodes: [control1]")
    nfs.said(
        "node1", f"systemd-run --unit user --service-type exec {ONEADMIN} tail -f {FOLDER}/disk"
    )
    until(
        "the disk is open", lambda: nfs.answer("node1", "ls -l /proc/$(pidof tail)/fd | grep disk")
    )
    prune = ("prune", str(nfs.site), "--limit", "node1", "--yes", "--json")
    busy = b2ct(*prune)
    assert busy.returncode != 0, busy.stdout
    nfs.said("node1", f"{ONEADMIN} cat {FOLDER}/disk && systemctl stop user")
    done = b2ct(*prune)
    assert done.returncode == 0 and FOLDER in json.dumps(json.loads(done.stdout)), done.stderr
    assert (
        nfs.said("node1", f"ls /etc/systemd/system | grep -c {UNIT}; find {FOLDER} -name lost")
        == "0"
    )
    assert nfs.answer("node1", f"{ONEADMIN} touch {FOLDER}/lost") is None
    assert nfs.said("control1", "cat /srv/one/disk") == "first"
