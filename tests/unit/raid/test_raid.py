"""Tests of adding a new disk to a degraded RAID, on a server simulated with files.

The installers' functions that select and validate disks are the real ones. mdadm and sfdisk are
fakes that change the server's sysfs; tests/boot/test_mirror_install.py uses the real programs.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.model import Site
from b2ct.raid import replace as replace_module
from b2ct.raid.node import RunningNode
from b2ct.raid.replace import replace_disks
from b2ct.remote.hosts import CommandResult
from b2ct.verify.checks import test_system
from iso_builder.progress import silent
from tests.support.doubles.fake_server import FakeServer
from tests.support.installers.arrays import physical_volume, raid_members
from tests.support.installers.fixtures import EXAMPLE
from tests.support.verify.clients import HOST

pytestmark = pytest.mark.integration

RAID_TYPE_GUID = "A19D880F-05FC-4D3B-A006-743F0F84911E"
ESP_TYPE_GUID = "C12A7328-F81F-11D2-BA4B-00A0C93EC93B"
#: The name of the array that each partition number belongs to.
ARRAYS = {2: "md125", 3: "md126", 4: "md127"}
BY_PATH = {"members": [{"by_path": "slot0"}, {"by_path": "slot1"}]}
BY_RULE = {"rule": {"type": "ssd"}, "count": 2}
MARKED_TABLE = (
    f'/dev/sdb4 : start=3149824, size=204800000, type={RAID_TYPE_GUID}, name="b2ct-replacing"\n'
)
SAN_LUN_WWN = "5000c500a1b2c3d9"
#: Prefix of each fake program that changes something. It logs the change, or simulates a kill once
#: the counter in the file `left` has reached 0.
KILL_COUNTDOWN = """\
cd "$B2CT_ROOT"
case "$*" in *--json* | *--dump* | *--part-uuid* | --verbose) ;; *)
    read -r left <left
    [ "$left" -gt 0 ] || exit 137
    echo $((left - 1)) >left
    echo "${0##*/} $*" >>changes ;;
esac
"""
FAKE_MDADM = """\
md=sys/block/${1#/dev/}/md part=${3#/dev/}
holders=sys/block/${part%?}/$part/holders
case $2,$3 in
--fail,detached) for dev in "$md"/dev-*; do [ -e "$dev/block" ] || rm -r "$dev"; done ;;
--fail,*) rm -r "$md/dev-$part" "$holders" ;;
--add,*)
    [ ! -e "$holders" ] || exit 1
    mkdir -p "$md/dev-$part/block" "$holders/${1#/dev/}"
    echo 1 >"$md/dev-$part/block/size"
    cp joins "$md/dev-$part/state" ;;
esac
"""
FAKE_SFDISK = """\
for word; do case $word in /dev/* | "$B2CT_ROOT"/dev/*) disk=${word##*/} ;; esac; done
case "$*" in
*--json*) sed "s/DISK/$disk/g" table.json ;;
*--dump*) cat "table.$disk" ;;
*--part-uuid*) echo "UUID-OF-$disk" ;;
*--part-label*) sed -i "s/b2ct-replacing/$word/" "table.$disk" ;;
*)
    ! ls sys/block/$disk/*/holders || exit 1
    cat >"table.$disk"
    for n in 1 2 3 4; do
        mkdir -p "sys/block/$disk/$disk$n"
        echo $n >"sys/block/$disk/$disk$n/partition"
        : >"dev/$disk$n"
    done ;;
esac
"""


class DegradedServer(FakeServer):
    """A simulated node1 whose RAID 1 has lost the disk in its second slot."""

    def __post_init__(self):
        """Create the healthy disk sda, three degraded arrays on it, and the fake programs.

        The file ``left`` holds the number of changes allowed before a simulated kill, and ``joins``
        the state that a new array member gets.
        """
        super().__post_init__()
        self.disk("sda", 100, serial="HEALTHY", by_path="slot0")
        sizes_mib = {1: 1, 2: 512, 3: 1024, 4: 100000}
        start = 2048
        table = []
        for partition_number, mib in sizes_mib.items():
            type_guid = ESP_TYPE_GUID if partition_number == 2 else RAID_TYPE_GUID
            table.append(
                {
                    "node": f"/dev/DISK{partition_number}",
                    "start": start,
                    "size": mib << 11,
                    "type": type_guid,
                }
            )
            start += mib << 11
        self.write(
            "table.json", json.dumps({"partitiontable": {"label": "gpt", "partitions": table}})
        )
        for partition_number, name in ARRAYS.items():
            md_attributes = {
                "level": "raid1",
                "raid_disks": 2,
                "degraded": 1,
                "array_state": "clean",
            }
            md_attributes |= {
                "sync_action": "idle",
                "component_size": (sizes_mib[partition_number] - 129) << 10,
            }
            for file, value in md_attributes.items():
                self.write(f"sys/block/{name}/md/{file}", f"{value}\n")
            self.add_member("sda", partition_number, "in_sync")
        self.write("left", "1000\n")
        self.write("joins", "in_sync\n")
        self.program("pvs", 'case "$*" in *pv_name*) echo "  b2ct /dev/md127" ;; esac')
        self.program("flock", 'shift; exec "$@"')
        self.program("udevadm", "exit 0")
        for name, body in (("mdadm", FAKE_MDADM), ("sfdisk", FAKE_SFDISK), ("grub-install", "")):
            self.program(name, KILL_COUNTDOWN + body)
        self.program("debconf-set-selections", KILL_COUNTDOWN + "cat >debconf")

    def add_member(self, disk, partition_number, state):
        """Create a partition on ``disk`` and make it a member of its array, in ``state``."""
        name = f"{disk}{partition_number}"
        array = ARRAYS[partition_number]
        self.partition(disk, partition_number, 10)
        (self.root / f"sys/block/{disk}/{name}/holders/{array}").mkdir(parents=True)
        for file, value in (("state", state), ("offset", 264192), ("block/size", 1)):
            self.write(f"sys/block/{array}/md/dev-{name}/{file}", f"{value}\n")

    def insert_new_disk(self, gib=100, **how):
        """Put a new disk, sdb, into the second slot."""
        self.disk("sdb", gib, **{"serial": "NEW", "by_path": "slot1", **how})

    def changes(self):
        """Return the log of all commands that changed the server."""
        path = self.root / "changes"
        return path.read_text() if path.exists() else ""

    def shell(self, script):
        """Run a script with the server's fake programs, in place of SSH to the node."""
        environment = {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "B2CT_ROOT": str(self.root)}
        result = subprocess.run(
            ["sh", "-c", script], env=environment, capture_output=True, text=True, check=False
        )
        text = result.stdout + (result.stderr if result.returncode else "")
        return CommandResult(result.returncode, text.strip())

    def replace(self, selector=BY_PATH, *, dry_run=False, progress=silent, **disk_settings):
        """Run the disk replacement, with these disk settings in the example site."""
        site_data = yaml.safe_load(EXAMPLE.read_text())
        site_data["hardware"]["hypervisor"]["disk"] = {"raid": 1, **selector, **disk_settings}
        site_data["nodes"]["node1"].pop("disk", None)
        next(iter(site_data["san"]["luns"].values()))["wwid"] = f"3{SAN_LUN_WWN}"
        site = Site.model_validate(site_data)
        node = RunningNode(site, site.resolved["node1"], self.shell)
        return replace_disks(node, progress, dry_run=dry_run)

    def assert_refused(self, message, *selector, **options):
        """Assert that the replacement fails with ``message`` and changes nothing."""
        with pytest.raises(B2ctError, match=message):
            self.replace(*selector, **options)
        assert self.changes() == ""


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.setattr(replace_module, "POLL_INTERVAL_S", 0)
    return DegradedServer(tmp_path)


def test_healthy_member_is_never_used_as_replacement(server):
    """Both by-path selectors resolve to the healthy disk, and ``erase`` allows anything."""
    server.link("by-path", "slot1", "sda")
    server.disk("sdb", 100, serial="ELSEWHERE")
    server.assert_refused("(?s)no new disk.*ELSEWHERE.*does not select it", erase="anything")


@pytest.mark.parametrize(
    ("disk_options", "message"),
    [
        ({"attributes": {"device/wwid": f"naa.{SAN_LUN_WWN}"}}, "site.yml lists it in san.luns"),
        ({"bus": "pci0/host1/rport-1:0-0"}, "Fibre Channel"),
        ({"attributes": {"holders/dm-3/dm/name": "vg-data"}}, "in use: vg-data lies on sdb"),
        ({"attributes": {"holders/md9/x": ""}}, "belongs to md9"),
        ({"gib": 99}, "too small"),
        ({"attributes": {"queue/logical_block_size": 4096}}, "sectors of 4096 bytes"),
    ],
)
def test_unsuitable_disk_is_refused_even_with_erase_anything(server, disk_options, message):
    server.insert_new_disk(**disk_options)
    server.assert_refused(message, erase="anything")


def test_mounted_or_open_disk_is_refused(server):
    server.insert_new_disk()
    server.write("proc/mounts", "/dev/sdb /mnt xfs rw 0 0\n")
    server.assert_refused("sdb is mounted", erase="anything")
    server.write("proc/mounts", "")
    server.write("proc/77/comm", "qemu-kvm\n")
    (server.root / "proc/77/fd").mkdir()
    (server.root / "proc/77/fd/9").symlink_to("/dev/sdb")
    server.assert_refused("a program has opened sdb", erase="anything")


@pytest.mark.main_path
def test_disk_with_data_is_used_only_with_erase_anything(server):
    """``erase: b2ct`` allows only erasing an earlier b2ct installation."""
    server.insert_new_disk(content=b"the data of a year")
    server.assert_refused("is not blank, and site.yml has erase: b2ct", erase="b2ct")
    assert not server.replace(erase="anything").problems


@pytest.mark.slow
def test_former_member_needs_consent_and_keep_volumes_are_never_erased(server):
    """The new disk was a RAID member of a b2ct installation, so it needs ``erase: b2ct``.

    If its volume group has the tag of a volume to keep, even ``erase: anything`` is refused.
    """
    server.insert_new_disk()
    server.partition("sdb", 4, 100000, content=raid_members("b2ct", 1, physical_volume("b2ct"))[1])
    server.assert_refused("is not blank, and site.yml has erase: blank")
    assert server.replace(erase="b2ct", dry_run=True).joined
    with_keep_volume = raid_members("b2ct", 1, physical_volume("b2ct", "b2ct-keep-images"))[1]
    (server.root / "dev/sdb4").write_bytes(with_keep_volume)
    server.assert_refused("has data to keep on: images", erase="anything")


def test_two_candidate_disks_for_one_missing_member_are_refused(server):
    server.insert_new_disk()
    server.disk("sdc", 100)
    server.assert_refused("lacks 1, but site.yml selects 2 other disks", BY_RULE)


def test_failed_disk_is_not_reused_and_is_removed_from_all_arrays(server):
    """The old disk is marked faulty only in the one array that was written to."""
    server.disk("sdc", 100, serial="DYING")
    for partition_number in ARRAYS:
        server.add_member("sdc", partition_number, "faulty" if partition_number == 4 else "in_sync")
    server.assert_refused(
        "DYING.*has failed, and is still in the server", BY_RULE, erase="anything"
    )
    server.insert_new_disk()
    assert not server.replace(BY_RULE).problems
    assert "mdadm /dev/md126 --fail /dev/sdc3 --remove /dev/sdc3" in server.changes()


def test_disk_with_only_working_copy_of_boot_is_not_erased(server):
    """Partition 3 is /boot (md126). Its copy on sda is faulty, so only sdb has the data."""
    server.insert_new_disk()
    server.add_member("sdb", 3, "in_sync")
    server.write("sys/block/md126/md/dev-sda3/state", "faulty\n")
    server.assert_refused("none of the disks that stay has its data", erase="anything")


@pytest.mark.slow
def test_replace_resumes_after_being_killed_at_any_step(server):
    """A rerun needs no erase consent for what the killed run left on the new disk.

    The fake programs simulate a kill after as many changes as the file ``left`` says. Each run is
    allowed one change more, until one finishes.
    """
    server.insert_new_disk()
    plan_text = server.replace(dry_run=True).as_text()
    assert "sdb (MODEL X, serial NEW, 107.4 GB) would join" in plan_text
    assert server.changes() == ""
    for allowed_changes in range(20):
        server.write("left", f"{allowed_changes}\n")
        try:
            report = server.replace()
            break
        except B2ctError as error:
            assert "run the command again" in error.hint
    assert allowed_changes > 8 and report.as_text().endswith("Every RAID is complete.\n")
    changes = server.changes()
    assert "/dev/sda" not in changes
    assert changes.index("grub-install --target=i386-pc /dev/sdb") < changes.index(
        "--add /dev/sdb4"
    )
    assert (server.root / "debconf").read_text().count("by-path/slot") == 2


def test_rerun_clears_replacing_label_left_after_last_mdadm_add(server):
    """The partition label ``b2ct-replacing`` marks a disk whose replacement is unfinished.

    Here a run was killed after the disk had joined all arrays, but before it removed the label.
    """
    server.insert_new_disk()
    for partition_number in ARRAYS:
        server.add_member("sdb", partition_number, "in_sync")
    server.write("table.sdb", MARKED_TABLE)
    server.replace(dry_run=True)
    assert server.changes() == ""
    server.replace()
    assert "b2ct-replacing" not in (server.root / "table.sdb").read_text()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (
            raid_members("b2ct", 1, physical_volume("b2ct", "b2ct-keep-images"))[1],
            "has data to keep on",
        ),
        (raid_members("b2ct", 5, physical_volume("b2ct"))[3], "is not blank"),
        (physical_volume("other"), "is not blank"),
    ],
    ids=["mirror", "raid5", "plain"],
)
def test_disk_with_raid_or_lvm_data_is_refused_despite_replacing_label(server, content, message):
    """The label ``b2ct-replacing``, left by an interrupted run, is no consent to erase data."""
    server.insert_new_disk()
    server.partition("sdb", 4, 100000, content=content)
    server.write("table.sdb", MARKED_TABLE)
    server.assert_refused(message)


@pytest.mark.parametrize(
    "partition_number", [4, 5], ids=["on the marked partition", "on an added one"]
)
def test_disk_with_file_system_is_refused_despite_replacing_label(server, partition_number):
    """The label ``b2ct-replacing``, left by an interrupted run, is no consent to erase data."""
    server.insert_new_disk()
    for partition in {4, partition_number}:
        server.partition("sdb", partition, 500)
    server.program("blkid", f"""case $1 in *sdb{partition_number}) echo ': TYPE="ext4"' ;; esac""")
    server.write("table.sdb", MARKED_TABLE)
    server.assert_refused("is not blank")


@pytest.mark.parametrize("installer", ["debian", "anaconda"])
def test_uefi_boot_entry_of_lost_disk_is_replaced_by_one_for_new_disk(server, installer):
    """Boot0001 is on the healthy disk, Boot0002 on the lost one, and Boot0003 is another OS."""
    server.insert_new_disk()
    if installer == "anaconda":  # Anaconda gives the RAID type to every member, also the ESP
        server.write(
            "table.json",
            (server.root / "table.json").read_text().replace(ESP_TYPE_GUID, RAID_TYPE_GUID),
        )
        server.write(
            "proc/mounts", "/dev/md126 /boot xfs rw 0 0\n/dev/md125 /boot/efi vfat rw 0 0\n"
        )
    server.write("sys/firmware/efi/x", "")
    server.write("boot/efi/EFI/almalinux/shimx64.efi", "")
    server.link("by-partuuid", "aa", "sda2")
    entries = [
        r"Boot0001* AlmaLinux	HD(2,GPT,aa,0x800,0x100000)/File(\EFI\almalinux\shimx64.efi)",
        r"Boot0002* AlmaLinux	HD(2,GPT,bb,0x800,0x100000)/File(\EFI\almalinux\shimx64.efi)",
        r"Boot0003* Other	HD(1,GPT,cc,0x800,0x100000)/File(\EFI\other\shimx64.efi)",
    ]
    server.write("entries", "\n".join(entries))
    server.program("efibootmgr", KILL_COUNTDOWN + '[ "$1" != --verbose ] || cat entries')
    report = server.replace().as_json()
    assert report["disks"][0]["arrays"] == ["md125", "md126", "md127"]
    assert "--bootnum 0002 --delete-bootnum" in server.changes()
    assert server.changes().count("efibootmgr") == 2
    assert "--create --disk /dev/sdb --part 2 --label almalinux" in server.changes()
    assert "b2ct-replacing" not in (server.root / "table.sdb").read_text()


def test_returned_disk_rejoins_missing_arrays_without_repartitioning(server):
    """sdb is already partitioned, and is a member of only one of the three arrays."""
    server.insert_new_disk()
    server.add_member("sdb", 4, "in_sync")
    for partition_number in (2, 3):
        server.partition("sdb", partition_number, 10)
    assert not server.replace().problems
    assert "--add /dev/sdb3" in server.changes() and "sfdisk" not in server.changes()


def test_rebuild_progress_and_failure_are_reported(server):
    """After the first progress report, the rebuild stops with sdb4 still a spare.

    A report is (step, bytes done, bytes in total). sysfs counts in sectors of 512 bytes.
    """
    server.insert_new_disk()
    for partition_number in ARRAYS:
        server.add_member("sdb", partition_number, "spare" if partition_number == 4 else "in_sync")
    server.write("sys/block/md127/md/sync_action", "recover\n")
    server.write("sys/block/md127/md/sync_completed", "2048 / 204535808\n")
    progress_reports = []

    def progress(*step):
        progress_reports.append(step)
        server.write("sys/block/md127/md/sync_action", "idle\n")

    server.assert_refused("the rebuild has failed", progress=progress)
    assert progress_reports[0] == ("rebuilding md127", 1 << 20, (100000 - 129) << 20)


def test_verify_reports_degraded_array_after_disk_is_pulled(server, monkeypatch):
    monkeypatch.setenv("B2CT_ROOT", str(server.root))
    server.insert_new_disk()
    for partition_number in ARRAYS:
        server.add_member("sdb", partition_number, "in_sync")
    test_system.test_no_raid_is_degraded(HOST, pytest.fail)
    shutil.rmtree(server.root / "sys/block/md127/md/dev-sdb4/block")
    with pytest.raises(AssertionError, match=r"md127 \(RAID 1 on sda4\) is degraded"):
        test_system.test_no_raid_is_degraded(HOST, pytest.fail)


@pytest.mark.main_path
@pytest.mark.parametrize(("node", "message"), [("nod1", "node1"), ("cache1", "has no RAID")])
def test_disk_replace_rejects_unknown_node_and_node_without_raid(node, message):
    result = CliRunner().invoke(main, ["disk", "replace", str(EXAMPLE), node])
    assert result.exit_code == 2 and message in result.output
