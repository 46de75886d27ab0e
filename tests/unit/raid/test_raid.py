"""A new disk joins a degraded RAID, on a machine made of files.

The installers' functions that choose and judge the disks are the real ones. mdadm and sfdisk are
stand-ins that change the machine's sysfs; tests/boot/test_mirror_install.py has the real ones.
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

RAID = "A19D880F-05FC-4D3B-A006-743F0F84911E"
ESP = "C12A7328-F81F-11D2-BA4B-00A0C93EC93B"
#: The arrays by the numbers of their partitions.
ARRAYS = {2: "md125", 3: "md126", 4: "md127"}
BY_PATH = {"members": [{"by_path": "slot0"}, {"by_path": "slot1"}]}
BY_RULE = {"rule": {"type": "ssd"}, "count": 2}
MARKED = f'/dev/sdb4 : start=3149824, size=204800000, type={RAID}, name="b2ct-replacing"\n'
SHARED = "5000c500a1b2c3d9"
#: Begins each program that changes something: the run is killed when `left` has come to 0.
CUT = """\
cd "$B2CT_ROOT"
case "$*" in *--json* | *--dump* | *--part-uuid* | --verbose) ;; *)
    read -r left <left
    [ "$left" -gt 0 ] || exit 137
    echo $((left - 1)) >left
    echo "${0##*/} $*" >>changes ;;
esac
"""
MDADM = """\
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
SFDISK = """\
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


class Server(FakeServer):
    """node1, whose mirror has lost the disk in its second slot."""

    def __post_init__(self):
        super().__post_init__()
        self.disk("sda", 100, serial="HEALTHY", by_path="slot0")
        sizes = {1: 1, 2: 512, 3: 1024, 4: 100000}
        start = 2048
        table = []
        for number, mib in sizes.items():
            kind = ESP if number == 2 else RAID
            table.append(
                {"node": f"/dev/DISK{number}", "start": start, "size": mib << 11, "type": kind}
            )
            start += mib << 11
        self.write(
            "table.json", json.dumps({"partitiontable": {"label": "gpt", "partitions": table}})
        )
        for number, name in ARRAYS.items():
            facts = {"level": "raid1", "raid_disks": 2, "degraded": 1, "array_state": "clean"}
            facts |= {"sync_action": "idle", "component_size": (sizes[number] - 129) << 10}
            for file, value in facts.items():
                self.write(f"sys/block/{name}/md/{file}", f"{value}\n")
            self.member("sda", number, "in_sync")
        self.write("left", "1000\n")
        self.write("joins", "in_sync\n")
        self.program("pvs", 'case "$*" in *pv_name*) echo "  b2ct /dev/md127" ;; esac')
        self.program("flock", 'shift; exec "$@"')
        self.program("udevadm", "exit 0")
        for name, body in (("mdadm", MDADM), ("sfdisk", SFDISK), ("grub-install", "")):
            self.program(name, CUT + body)
        self.program("debconf-set-selections", CUT + "cat >debconf")

    def member(self, disk, number, state):
        name = f"{disk}{number}"
        array = ARRAYS[number]
        self.partition(disk, number, 10)
        (self.root / f"sys/block/{disk}/{name}/holders/{array}").mkdir(parents=True)
        for file, value in (("state", state), ("offset", 264192), ("block/size", 1)):
            self.write(f"sys/block/{array}/md/dev-{name}/{file}", f"{value}\n")

    def new(self, gib=100, **how):
        self.disk("sdb", gib, **{"serial": "NEW", "by_path": "slot1", **how})

    def changes(self):
        path = self.root / "changes"
        return path.read_text() if path.exists() else ""

    def shell(self, script):
        environment = {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "B2CT_ROOT": str(self.root)}
        done = subprocess.run(
            ["sh", "-c", script], env=environment, capture_output=True, text=True, check=False
        )
        text = done.stdout + (done.stderr if done.returncode else "")
        return CommandResult(done.returncode, text.strip())

    def replace(self, disk=BY_PATH, *, dry_run=False, progress=silent, **more):
        raw = yaml.safe_load(EXAMPLE.read_text())
        raw["hardware"]["hypervisor"]["disk"] = {"raid": 1, **disk, **more}
        raw["nodes"]["node1"].pop("disk", None)
        next(iter(raw["san"]["luns"].values()))["wwid"] = f"3{SHARED}"
        site = Site.model_validate(raw)
        node = RunningNode(site, site.resolved["node1"], self.shell)
        return replace_disks(node, progress, dry_run=dry_run)

    def refused(self, words, *disk, **more):
        with pytest.raises(B2ctError, match=words):
            self.replace(*disk, **more)
        assert self.changes() == ""


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.setattr(replace_module, "POLL_INTERVAL_S", 0)
    return Server(tmp_path)


def test_the_healthy_member_is_never_taken(server):
    """Both selectors lead to it, and everything may be erased."""
    server.link("by-path", "slot1", "sda")
    server.disk("sdb", 100, serial="ELSEWHERE")
    server.refused("(?s)no new disk.*ELSEWHERE.*does not select it", erase="anything")


@pytest.mark.parametrize(
    ("how", "words"),
    [
        ({"attributes": {"device/wwid": f"naa.{SHARED}"}}, "site.yml lists it in san.luns"),
        ({"bus": "pci0/host1/rport-1:0-0"}, "Fibre Channel"),
        ({"attributes": {"holders/dm-3/dm/name": "vg-data"}}, "in use: vg-data lies on sdb"),
        ({"attributes": {"holders/md9/x": ""}}, "belongs to md9"),
        ({"gib": 99}, "too small"),
        ({"attributes": {"queue/logical_block_size": 4096}}, "sectors of 4096 bytes"),
    ],
)
def test_a_disk_that_no_consent_allows(server, how, words):
    server.new(**how)
    server.refused(words, erase="anything")


def test_a_disk_that_is_mounted_or_open(server):
    server.new()
    server.write("proc/mounts", "/dev/sdb /mnt xfs rw 0 0\n")
    server.refused("sdb is mounted", erase="anything")
    server.write("proc/mounts", "")
    server.write("proc/77/comm", "qemu-kvm\n")
    (server.root / "proc/77/fd").mkdir()
    (server.root / "proc/77/fd/9").symlink_to("/dev/sdb")
    server.refused("a program has opened sdb", erase="anything")


@pytest.mark.main_path
def test_data_need_the_consent(server):
    server.new(content=b"the data of a year")
    server.refused("is not blank, and site.yml has erase: b2ct", erase="b2ct")
    assert not server.replace(erase="anything").problems


@pytest.mark.slow
def test_a_former_member_needs_the_consent_and_kept_data_stay(server):
    server.new()
    server.partition("sdb", 4, 100000, content=raid_members("b2ct", 1, physical_volume("b2ct"))[1])
    server.refused("is not blank, and site.yml has erase: blank")
    assert server.replace(erase="b2ct", dry_run=True).joined
    kept = raid_members("b2ct", 1, physical_volume("b2ct", "b2ct-keep-images"))[1]
    (server.root / "dev/sdb4").write_bytes(kept)
    server.refused("has data to keep on: images", erase="anything")


def test_two_disks_for_one_place_are_refused(server):
    server.new()
    server.disk("sdc", 100)
    server.refused("lacks 1, but site.yml selects 2 other disks", BY_RULE)


def test_the_failed_disk_is_not_taken_again_and_makes_room(server):
    """It has failed only in the array that was written to."""
    server.disk("sdc", 100, serial="DYING")
    for number in ARRAYS:
        server.member("sdc", number, "faulty" if number == 4 else "in_sync")
    server.refused("DYING.*has failed, and is still in the server", BY_RULE, erase="anything")
    server.new()
    assert not server.replace(BY_RULE).problems
    assert "mdadm /dev/md126 --fail /dev/sdc3 --remove /dev/sdc3" in server.changes()


def test_the_only_copy_of_boot_is_not_given_up(server):
    server.new()
    server.member("sdb", 3, "in_sync")
    server.write("sys/block/md126/md/dev-sda3/state", "faulty\n")
    server.refused("none of the disks that stay has its data", erase="anything")


@pytest.mark.slow
def test_it_is_killed_before_every_change(server):
    """No run needs a consent for what the one before has left."""
    server.new()
    assert "sdb (MODEL X, serial NEW, 107 GB) would join" in server.replace(dry_run=True).as_text()
    assert server.changes() == ""
    for cuts in range(20):
        server.write("left", f"{cuts}\n")
        try:
            report = server.replace()
            break
        except B2ctError as error:
            assert "run the command again" in error.hint
    assert cuts > 8 and report.as_text().endswith("Every RAID is complete.\n")
    changes = server.changes()
    assert "/dev/sda" not in changes
    assert changes.index("grub-install --target=i386-pc /dev/sdb") < changes.index(
        "--add /dev/sdb4"
    )
    assert (server.root / "debconf").read_text().count("by-path/slot") == 2


def test_a_run_that_was_cut_after_the_last_add_loses_its_mark(server):
    server.new()
    for number in ARRAYS:
        server.member("sdb", number, "in_sync")
    server.write("table.sdb", MARKED)
    server.replace(dry_run=True)
    assert server.changes() == ""
    server.replace()
    assert "b2ct-replacing" not in (server.root / "table.sdb").read_text()


@pytest.mark.parametrize(
    ("content", "words"),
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
def test_data_outweigh_the_mark(server, content, words):
    server.new()
    server.partition("sdb", 4, 100000, content=content)
    server.write("table.sdb", MARKED)
    server.refused(words)


@pytest.mark.parametrize("number", [4, 5], ids=["on the marked partition", "on an added one"])
def test_a_file_system_outweighs_the_mark(server, number):
    server.new()
    for partition in {4, number}:
        server.partition("sdb", partition, 500)
    server.program("blkid", f"""case $1 in *sdb{number}) echo ': TYPE="ext4"' ;; esac""")
    server.write("table.sdb", MARKED)
    server.refused("is not blank")


@pytest.mark.parametrize("installer", ["debian", "anaconda"])
def test_with_uefi_the_firmware_learns_of_the_new_disk(server, installer):
    server.new()
    if installer == "anaconda":  # it gives every member the type of a RAID
        server.write("table.json", (server.root / "table.json").read_text().replace(ESP, RAID))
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
    server.program("efibootmgr", CUT + '[ "$1" != --verbose ] || cat entries')
    report = server.replace().as_json()
    assert report["disks"][0]["arrays"] == ["md125", "md126", "md127"]
    assert "--bootnum 0002 --delete-bootnum" in server.changes()
    assert server.changes().count("efibootmgr") == 2
    assert "--create --disk /dev/sdb --part 2 --label almalinux" in server.changes()
    assert "b2ct-replacing" not in (server.root / "table.sdb").read_text()


def test_a_disk_that_came_back_joins_the_small_arrays(server):
    server.new()
    server.member("sdb", 4, "in_sync")
    for number in (2, 3):
        server.partition("sdb", number, 10)
    assert not server.replace().problems
    assert "--add /dev/sdb3" in server.changes() and "sfdisk" not in server.changes()


def test_a_rebuild_is_followed_and_its_failure_reported(server):
    server.new()
    for number in ARRAYS:
        server.member("sdb", number, "spare" if number == 4 else "in_sync")
    server.write("sys/block/md127/md/sync_action", "recover\n")
    server.write("sys/block/md127/md/sync_completed", "2048 / 204535808\n")
    seen = []

    def progress(*step):
        seen.append(step)
        server.write("sys/block/md127/md/sync_action", "idle\n")

    server.refused("the rebuild has failed", progress=progress)
    assert seen[0] == ("rebuilding md127", 1 << 20, (100000 - 129) << 20)


def test_verify_sees_a_disk_that_was_pulled(server, monkeypatch):
    monkeypatch.setenv("B2CT_ROOT", str(server.root))
    server.new()
    for number in ARRAYS:
        server.member("sdb", number, "in_sync")
    test_system.test_no_raid_is_degraded(HOST, pytest.fail)
    shutil.rmtree(server.root / "sys/block/md127/md/dev-sdb4/block")
    with pytest.raises(AssertionError, match=r"md127 \(RAID 1 on sda4\) is degraded"):
        test_system.test_no_raid_is_degraded(HOST, pytest.fail)


@pytest.mark.main_path
@pytest.mark.parametrize(("node", "words"), [("nod1", "node1"), ("cache1", "has no RAID")])
def test_bad_input(node, words):
    done = CliRunner().invoke(main, ["disk", "replace", str(EXAMPLE), node])
    assert done.exit_code == 2 and words in done.output
