"""An iSCSI SAN without a cluster, for OpenNebula's LVM drivers: logins, paths, cable failure.

The storage array is a lab node that runs tgt, a user-space iSCSI target. The tests depend on each
other and run in order.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial

import pytest

from tests.lab import runs
from tests.lab.conftest import MakeLab
from tests.lab.marker import MARKER
from tests.lab.runs import StorageLab, b2ct, changes_by_host

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-iscsi")]

NODES = ("node1", "node2")
TARGET_IQN = "iqn.2016-01.org.example.lab:array"
CHAP_PASSWORD = "of-the-array-12"
VOLUME_GROUP = "vg-one-100"
#: Under emulation on a busy host, everything takes several times longer than on hardware.
until = partial(runs.until, limit_s=600.0)
ARRAY_SETUP_SCRIPT = f"""\
set -eu
systemctl start tgt
yes {MARKER} | head -c 128M >/srv/lun1
yes {MARKER} | head -c 128M >/srv/lun2
tgtadm --lld iscsi --op new --mode target --tid 1 --targetname {TARGET_IQN}
tgtadm --lld iscsi --op new --mode logicalunit --tid 1 --lun 1 --backing-store /srv/lun1
tgtadm --lld iscsi --op new --mode account --user b2ct --password {CHAP_PASSWORD}
tgtadm --lld iscsi --op bind --mode account --tid 1 --user b2ct
tgtadm --lld iscsi --op bind --mode target --tid 1 --initiator-address ALL
"""


class IscsiLab(StorageLab):
    """A lab site with an iSCSI SAN."""

    def path_counts(self) -> list[dict[str, int]]:
        """Return each node's number of paths by LUN, according to `b2ct san status`."""
        status_result = b2ct("san", "status", str(self.site), "--json")
        assert status_result.stdout, status_result.stderr
        return [member["paths"] for member in json.loads(status_result.stdout)["members"]]


@pytest.fixture(scope="module")
def san(make_lab: MakeLab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[IscsiLab]:
    """Return the lab with the iSCSI target running and the CHAP password in the vault."""
    iscsi_lab = IscsiLab(make_lab("iscsi2"))
    result = iscsi_lab.lab.run("control1", ARRAY_SETUP_SCRIPT)
    assert result.returncode == 0, result.stderr
    vault_text = f"vault_san_chap_password: {CHAP_PASSWORD}\n"
    with runs.with_vault(iscsi_lab.site, tmp_path_factory.mktemp("vault"), vault_text):
        yield iscsi_lab


def test_storage_stage_logs_in_to_target_and_creates_volume_group(san: IscsiLab) -> None:
    exit_code, output = san.play()
    assert exit_code == 0, output
    assert CHAP_PASSWORD not in output
    for name in NODES:
        sessions = san.output_of(name, "iscsiadm --mode session")
        for portal in ("10.77.0.11:3260", "10.78.0.11:3260"):
            assert f"{portal},1 {TARGET_IQN}" in sessions
        assert san.output_of(name, "cat /etc/iscsi/initiatorname.iscsi").endswith(f".lab:{name}")
        # Only root may read the password.
        assert san.output_of(name, "stat -c %a /etc/iscsi/iscsid.conf") == "600"
        assert (
            san.output_of(name, f"vgs --noheadings -o vg_name,vg_lock_type {VOLUME_GROUP}")
            == VOLUME_GROUP
        )
    assert san.path_counts() == [{"lun1": 2}] * 2


def test_second_run_changes_nothing_with_or_without_check_mode(san: IscsiLab) -> None:
    for arguments in (("--check", "--diff"), ()):
        exit_code, output = san.play(*arguments)
        assert exit_code == 0, output
        assert changes_by_host(output) == dict.fromkeys(NODES, 0), output


def test_volume_written_on_one_node_is_readable_on_the_other(san: IscsiLab) -> None:
    """Like OpenNebula's driver: create a volume on one host, and activate it on another."""
    san.output_of(
        "node1", f"lvcreate --yes --wipesignatures n --size 64M --name lv-one-1-0 {VOLUME_GROUP}"
    )
    san.output_of(
        "node1", f"echo of-node1 | dd of=/dev/{VOLUME_GROUP}/lv-one-1-0 bs=512 conv=sync,fsync"
    )
    san.output_of("node1", f"lvchange --activate n {VOLUME_GROUP}/lv-one-1-0")
    san.output_of("node2", f"lvchange --activate y {VOLUME_GROUP}/lv-one-1-0")
    assert san.output_of("node2", f"head -c 8 /dev/{VOLUME_GROUP}/lv-one-1-0") == "of-node1"


def test_lost_san_path_is_reported_and_io_continues_on_the_other(san: IscsiLab) -> None:
    with runs.unplugged(san.lab, "node2", "lan1"):
        # Write right away: the write blocks until multipath fails the dead path, then uses the
        # other path.
        san.output_of(
            "node2",
            f"echo still-there | dd of=/dev/{VOLUME_GROUP}/lv-one-1-0 bs=512 conv=sync,fsync",
        )
        until("the lost path is told of", lambda: san.path_counts() == [{"lun1": 2}, {"lun1": 1}])
        status_result = b2ct("san", "status", str(san.site))
        assert status_result.returncode == 1
        assert "node2 sees lun1 on 1 of 2 paths" in status_result.stdout
        # If any node has lost a path, the stage changes no node.
        exit_code, output = san.play()
        assert exit_code == 2, output
        assert "lun1 (360000000000000000e00000000010001) is seen on 1 path of 2" in output
    until("both paths work again", lambda: san.path_counts() == [{"lun1": 2}] * 2)
    assert san.output_of("node2", f"head -c 11 /dev/{VOLUME_GROUP}/lv-one-1-0") == "still-there"


def test_storage_stage_rejects_wwid_that_no_lun_has(san: IscsiLab) -> None:
    san.edit_site("0e00000000010001", "0e00000000010009")
    exit_code, output = san.play()
    san.edit_site("0e00000000010009", "0e00000000010001")
    assert exit_code == 2, output
    assert "lun1 (360000000000000000e00000000010009) is not seen" in output
    assert "seen are 360000000000000000e00000000010001" in output


def test_rebooted_node_logs_in_to_the_target_automatically(san: IscsiLab) -> None:
    old_boot_id = san.boot_id("node2")
    san.lab.power("node2", "reboot")
    san.lab.await_ssh(san.lab.running.guest("node2"))
    assert san.boot_id("node2") != old_boot_id
    until("its paths are back", lambda: san.path_counts() == [{"lun1": 2}] * 2)
    san.output_of("node2", f"lvchange --activate y {VOLUME_GROUP}/lv-one-1-0")
    assert san.output_of("node2", f"head -c 11 /dev/{VOLUME_GROUP}/lv-one-1-0") == "still-there"


def test_san_grow_adds_a_lun_while_volumes_are_in_use(san: IscsiLab) -> None:
    """The second LUN has 128 MiB, of which LVM keeps a little for its metadata."""
    free_mib_before = float(
        san.output_of("node1", f"vgs --noheadings --nosuffix --units m -o vg_free {VOLUME_GROUP}")
    )
    add_lun = "tgtadm --lld iscsi --op new --mode logicalunit --tid 1 --lun 2"
    san.output_of("control1", f"{add_lun} --backing-store /srv/lun2")
    san.edit_site(
        "  luns:\n",
        '  luns:\n    lun2: {wwid: "360000000000000000e00000000010002", paths: 2}\n',
    )
    result = b2ct("san", "grow", str(san.site))
    assert result.returncode == 0, result.stdout + result.stderr
    for name in NODES:
        free_mib = float(
            san.output_of(name, f"vgs --noheadings --nosuffix --units m -o vg_free {VOLUME_GROUP}")
        )
        assert free_mib > free_mib_before + 120


def test_verify_passes_the_san_checks(san: IscsiLab) -> None:
    result = b2ct("verify", str(san.site), *NODES, "--only", "san")
    assert result.returncode == 0, result.stdout + result.stderr
