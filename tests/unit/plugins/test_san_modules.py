"""Tests of the SAN modules with canned program output: paths, contents, LVM, GFS2, rescans."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest

from b2ct.shared.san import (
    Lun,
    SanError,
    active_paths,
    udev_links,
)
from b2ct.shared.san_contents import (
    DiskContents,
    InspectedLun,
    lock_owner,
    read_contents,
    volume_group_refusals,
)
from b2ct.shared.san_rescan import (
    has_device,
    rescan_size,
    scan_scsi_hosts,
)
from b2ct.shared.san_volume import (
    SharedVolume,
    count_journals,
    group_steps,
    grow_file_system_steps,
    refresh_steps,
    volume_steps,
)

MULTIPATH_OUTPUT = """\
disk1 (3600508b400105e210000900000490000) dm-2 HP,HSV210
size=500G features='1 queue_if_no_path' hwhandler='1 alua' wp=rw
|-+- policy='service-time 0' prio=50 status=active
| |- 2:0:0:1 sdb 8:16  active ready running
| `- 3:0:0:1 sdd 8:48  active ready running
`-+- policy='service-time 0' prio=10 status=enabled
  |- 2:0:1:1 sdc 8:32  failed faulty running
  `- 3:0:1:1 sde 8:64  active ready running
"""
WIPEFS_EXT4_OUTPUT = """\
{"signatures": [
  {"device": "dm-2", "offset": "0x438", "type": "ext4", "uuid": "a4e1", "label": "home"}]}
"""


class FakeCommands:
    """Fake command runner that answers by command-line prefix; other commands fail."""

    def __init__(self, answers: Mapping[str, tuple[int, str]]) -> None:
        self.answers = answers

    def __call__(self, *argv: str) -> tuple[int, str, str]:
        command_line = " ".join(argv)
        for prefix, (rc, stdout) in self.answers.items():
            if command_line.startswith(prefix):
                return rc, stdout, ""
        return 5, "", "not found"


def desired_volume(**overrides: object) -> SharedVolume:
    """Return a two-disk shared volume, with ``overrides`` replacing the default fields."""
    defaults: dict = {
        "group": "vg-san",
        "disks": {name: f"/dev/mapper/{name}" for name in ("disk1", "disk2")},
        "cluster": "example",
        "name": "one",
        "journals": 4,
        "mount": "/var/lib/one/datastores",
    }
    return SharedVolume(**(defaults | overrides))


def test_active_paths_excludes_failed_paths() -> None:
    assert active_paths(MULTIPATH_OUTPUT) == 3
    assert active_paths("") == 0


def test_single_path_disk_is_looked_up_by_its_by_id_names() -> None:
    """``Lun`` takes a name, a WWID and the number of paths. The links are in /dev/disk/by-id."""
    lun = Lun("disk1", "3600508b400105e210000900000490000", 1)
    assert [path.name for path in udev_links(lun)] == [
        "scsi-3600508b400105e210000900000490000",
        "wwn-0x600508b400105e210000900000490000",
    ]
    assert [path.name for path in udev_links(Lun("a", "virtio-san0", 1))] == ["virtio-san0"]
    assert [path.name for path in udev_links(Lun("a", "eui.0025388b710b1a2c", 1))] == [
        "nvme-eui.0025388b710b1a2c"
    ]


def contents_from_wipefs(folder: Path, wipefs_output: str, group: str = "") -> DiskContents:
    """Return the contents of a disk for which ``wipefs`` prints ``wipefs_output``."""
    disk = folder / "disk"
    disk.touch()
    commands = FakeCommands({"wipefs --json": (0, wipefs_output), "pvs": (0, f"  {group}\n")})
    return read_contents(commands, "disk1", str(disk))


def test_disk_contents_describe_file_system_or_lvm_signature(tmp_path: Path) -> None:
    """``mark`` identifies the content, and is what the ``erase`` setting must quote."""
    disk_contents = contents_from_wipefs(tmp_path, WIPEFS_EXT4_OUTPUT)
    assert disk_contents == DiskContents(
        ("a signature of ext4, labelled home, UUID a4e1",), group="", mark="ext4 a4e1"
    )
    assert contents_from_wipefs(tmp_path, "").signatures == ()
    lvm_signature = '{"signatures": [{"type": "LVM2_member", "uuid": "x"}]}'
    disk_contents = contents_from_wipefs(tmp_path, lvm_signature, "vg-old")
    assert disk_contents.signatures == ("a physical volume of LVM, of the volume group vg-old",)
    assert disk_contents.group == "vg-old"


EXT4 = DiskContents(("a signature of ext4",), mark="ext4 a4e1")
GPT = DiskContents(("a partition table (gpt)",), mark="gpt PMBR 0f3c")


def test_refusal_suggests_one_erase_setting_for_all_non_empty_disks(tmp_path: Path) -> None:
    """Only the last message carries the suggestion. With that setting, nothing is refused."""
    seen_disks = {
        name: InspectedLun(f"/dev/mapper/{name}", 2, 10, disk_contents)
        for name, disk_contents in (("disk1", EXT4), ("disk2", GPT), ("disk3", DiskContents()))
    }
    disk1_message, disk2_message = volume_group_refusals(seen_disks, "vg-san", {}, "example", "")
    assert disk1_message == "disk1 (/dev/mapper/disk1) holds a signature of ext4"
    assert disk2_message == (
        "disk2 (/dev/mapper/disk2) holds a partition table (gpt). If that may be lost, write under"
        " san in site.yml: erase: {disk1: 'ext4 a4e1', disk2: 'gpt PMBR 0f3c'}"
    )
    consent = {"disk1": "ext4 a4e1", "disk2": "gpt PMBR 0f3c"}
    assert volume_group_refusals(seen_disks, "vg-san", consent, "example", "") == []


def test_volume_group_of_other_cluster_is_refused_even_with_consent() -> None:
    """The last arguments are the ``erase`` consent, this cluster, and the group's cluster."""
    lvm_contents = DiskContents(("a physical volume of LVM",), group="vg-san", mark="LVM2_member x")
    seen_disks = {"disk1": InspectedLun("/dev/mapper/disk1", 2, 10, lvm_contents)}
    assert volume_group_refusals(seen_disks, "vg-san", {}, "example", "example") == []
    (message,) = volume_group_refusals(
        seen_disks, "vg-san", {"disk1": "LVM2_member x"}, "example", "other"
    )
    assert message.startswith(
        "the volume group vg-san belongs to the cluster 'other', this one is 'example'"
    )
    (message,) = volume_group_refusals(seen_disks, "vg-san", {}, "example", "")
    assert "belongs to no cluster" in message


def test_lock_owner_is_cluster_name_from_vgs_or_empty() -> None:
    assert lock_owner(FakeCommands({"vgs": (0, "  dlm 1.0.0:example\n")}), "vg-san") == "example"
    assert lock_owner(FakeCommands({"vgs": (0, "  \n")}), "vg-san") == ""
    assert lock_owner(FakeCommands({}), "vg-san") == ""


def empty_disks(folder: Path) -> dict[str, str]:
    """Create two empty files that act as disks, and return their paths by name."""
    for name in ("disk1", "disk2"):
        (folder / name).touch()
    return {name: str(folder / name) for name in ("disk1", "disk2")}


def test_new_volume_group_is_shared_only_in_a_cluster(tmp_path: Path) -> None:
    disk_paths = empty_disks(tmp_path)
    no_signatures = FakeCommands({"wipefs --json": (0, "")})
    (step,) = group_steps(no_signatures, desired_volume(disks=disk_paths), {})
    assert step.argv[:2] == ("vgcreate", "--shared")
    assert step.argv[-3:] == ("vg-san", *disk_paths.values())
    assert (
        "--shared"
        not in group_steps(no_signatures, desired_volume(disks=disk_paths, cluster=""), {})[0].argv
    )


def test_additional_disk_extends_the_volume_group(tmp_path: Path) -> None:
    disk_paths = empty_disks(tmp_path)
    old_disk, new_disk = disk_paths.values()
    commands = FakeCommands(
        {
            "vgs": (0, f"  {old_disk}\n"),
            f"pvs --noheadings --options pv_name {old_disk}": (0, f" {old_disk}\n"),
            "wipefs --json": (0, ""),
        }
    )
    (step,) = group_steps(commands, desired_volume(disks=disk_paths), {})
    assert step.argv == ("vgextend", "vg-san", new_disk)
    assert step.description == f"add {new_disk} to the volume group vg-san"


def test_grown_disk_gets_pvresize() -> None:
    """disk1 grew from 100 to 200 GiB; disk2 is only 4 MiB larger than its physical volume."""
    commands = FakeCommands(
        {
            "vgs": (0, "  /dev/mapper/disk1\n  /dev/mapper/disk2\n"),
            "pvs --noheadings --nosuffix --units b --options dev_size,pv_size /dev/mapper/disk1": (
                0,
                f"  {200 << 30} {100 << 30}\n",
            ),
            "pvs --noheadings --nosuffix": (0, f"  {100 << 30} {(100 << 30) - (4 << 20)}\n"),
        }
    )
    (step,) = group_steps(commands, desired_volume(), {})
    assert step.argv == ("pvresize", "/dev/mapper/disk1")


def test_new_volume_gets_gfs2_with_cluster_name_in_lock_table() -> None:
    lvcreate, mkfs = volume_steps(FakeCommands({}), desired_volume())
    assert lvcreate.argv[-3:] == ("--name", "one", "vg-san")
    assert lvcreate.argv[6:8] == ("--extents", "100%FREE")
    assert mkfs.description == (
        "create the GFS2 file system example:one with 4 journals on /dev/vg-san/one"
    )
    assert mkfs.argv[4:8] == ("lock_dlm", "-t", "example:one", "-j")


def fake_lvs(size: int, free: int, blkid: tuple[int, str]) -> FakeCommands:
    """Return fake commands that report the volume size, free bytes and ``blkid`` result."""
    return FakeCommands({"lvs": (0, f"  {size} {free}\n"), "blkid": blkid})


OWN_GFS2_BLKID = (0, "DEVNAME=/dev/vg-san/one\nLABEL=example:one\nTYPE=gfs2\n")


def test_volume_in_desired_state_needs_no_steps() -> None:
    """The 100 GiB volume either fills its group, or has the configured size with 50 GiB free."""
    assert volume_steps(fake_lvs(100 << 30, 0, OWN_GFS2_BLKID), desired_volume()) == []
    assert (
        volume_steps(fake_lvs(100 << 30, 50 << 30, OWN_GFS2_BLKID), desired_volume(size=100 << 30))
        == []
    )


def test_volume_grows_into_free_space_and_never_shrinks() -> None:
    """The volume has 100 GiB and its group 50 GiB free. Without a size, it takes all space."""
    (step,) = volume_steps(fake_lvs(100 << 30, 50 << 30, OWN_GFS2_BLKID), desired_volume())
    assert step.argv == ("lvextend", "--extents", "+100%FREE", "vg-san/one")
    assert step.description == "grow the volume vg-san/one by 51200 MiB"
    assert (
        volume_steps(fake_lvs(100 << 30, 50 << 30, OWN_GFS2_BLKID), desired_volume(size=10 << 30))
        == []
    )


def test_existing_volume_without_file_system_is_formatted() -> None:
    """``blkid`` exits with 2 if it finds no file system."""
    (step,) = volume_steps(fake_lvs(100 << 30, 0, (2, "")), desired_volume())
    assert step.argv[0] == "mkfs.gfs2"


def test_a_file_system_of_another_cluster_is_refused() -> None:
    blkid = (0, "LABEL=other:one\nTYPE=gfs2\n")
    with pytest.raises(SanError, match=r"of the cluster 'other'.*this one is 'example'"):
        volume_steps(fake_lvs(100 << 30, 0, blkid), desired_volume())


def test_volume_with_non_gfs2_file_system_is_refused() -> None:
    with pytest.raises(
        SanError, match="contains xfs, not GFS2; remove the volume if its data may be"
    ):
        volume_steps(fake_lvs(100 << 30, 0, (0, "TYPE=xfs\n")), desired_volume())


THREE_JOURNALS = "1: journal0\n 2: journal1\n 3: journal2\n"


def test_missing_gfs2_journals_are_added() -> None:
    """The file system has three journals, and ``desired_volume`` asks for four by default.

    A file system of 99 GiB on a volume of 100 GiB counts as fully grown.
    """
    commands = FakeCommands({"gfs2_edit -p jindex": (0, THREE_JOURNALS)})
    assert count_journals(commands, "/dev/vg-san/one") == 3
    (step,) = grow_file_system_steps(
        commands, desired_volume(), 99 << 30, 100 << 30, has_grown=False
    )
    assert step.argv == ("gfs2_jadd", "-j", "1", "-J", "128", "/var/lib/one/datastores")
    assert (
        grow_file_system_steps(commands, desired_volume(journals=3), 99 << 30, 100 << 30, False)
        == []
    )


def test_file_system_is_grown_after_volume_grew() -> None:
    """The 100 GiB volume counts as grown if the file system is far smaller, or ``has_grown``."""
    commands = FakeCommands({"gfs2_edit -p jindex": (0, THREE_JOURNALS)})
    volume = desired_volume(journals=3)
    for file_system_size, has_grown in ((50 << 30, False), (99 << 30, True)):
        (step,) = grow_file_system_steps(
            commands, volume, file_system_size, 100 << 30, has_grown=has_grown
        )
        assert step.argv == ("gfs2_grow", "/var/lib/one/datastores")


def test_no_journals_are_added_when_journal_index_is_unreadable() -> None:
    assert (
        grow_file_system_steps(
            FakeCommands({}), desired_volume(), 99 << 30, 100 << 30, has_grown=False
        )
        == []
    )


class FakeMultipathDisk:
    """A multipath disk in fake /dev/mapper and /sys/class/block trees; sizes are in MiB."""

    def __init__(self, folder: Path, map_size: int, **path_sizes: int) -> None:
        self.mapper = folder / "mapper"
        self.block = folder / "block"
        self.mapper.mkdir()
        (folder / "dm-2").touch()
        (self.mapper / "disk1").symlink_to(folder / "dm-2")
        slaves = self.block / "dm-2" / "slaves"
        slaves.mkdir(parents=True)
        (self.block / "dm-2" / "size").write_text(f"{map_size * 2048}\n")
        for name, size in path_sizes.items():
            (self.block / name / "device").mkdir(parents=True)
            (self.block / name / "device" / "rescan").touch()
            (self.block / name / "size").write_text(f"{size * 2048}\n")
            (slaves / name).symlink_to(self.block / name)

    def rescan(self) -> list:
        return rescan_size(
            Lun("disk1", "3600508b400105e210000900000490000", 2), self.mapper, self.block
        )


def test_rescan_triggers_every_path_and_does_not_resize_unchanged_disk(tmp_path: Path) -> None:
    disk = FakeMultipathDisk(tmp_path, 100, sda=100, sdb=100)
    assert disk.rescan() == []
    for name in ("sda", "sdb"):
        assert (disk.block / name / "device" / "rescan").read_text() == "1\n"


def test_rescan_resizes_multipath_map_of_grown_disk(tmp_path: Path) -> None:
    """The multipath map still has 100 MiB, while both of its paths report 150 MiB."""
    (step,) = FakeMultipathDisk(tmp_path, 100, sda=150, sdb=150).rescan()
    assert step.description == "resize disk1, which has grown by 50 MiB"
    assert step.argv == ("multipathd", "resize", "map", "disk1")


@pytest.mark.parametrize(
    ("sizes", "message"),
    [
        ({"sda": 150, "sdb": 100}, "different sizes on its paths: sda 150 MiB, sdb 100 MiB"),
        ({"sda": 90, "sdb": 90}, "has become smaller in the array, 90 MiB instead of 100 MiB"),
    ],
)
def test_rescan_refuses_shrunk_disk_or_differing_path_sizes(
    tmp_path: Path, sizes: dict[str, int], message: str
) -> None:
    """The multipath map has 100 MiB. ``sizes`` are the MiB that each path now reports."""
    with pytest.raises(SanError, match=message):
        FakeMultipathDisk(tmp_path, 100, **sizes).rescan()


def test_rescan_ignores_missing_disk(tmp_path: Path) -> None:
    disk = FakeMultipathDisk(tmp_path, 100, sda=100)
    missing_lun = Lun("disk9", "3600508b400105e210000900000499999", 2)
    assert not has_device(missing_lun, disk.mapper)
    assert rescan_size(missing_lun, disk.mapper, disk.block) == []


def test_scan_triggers_every_scsi_host_and_waits_for_udev(tmp_path: Path) -> None:
    for name in ("host0", "host3"):
        (tmp_path / name).mkdir()
    commands_run: list[tuple[str, ...]] = []

    def run(*argv: str) -> tuple[int, str, str]:
        commands_run.append(argv)
        return 0, "", ""

    (tmp_path / "disk1").touch()
    scan_scsi_hosts(run, ["disk1"], tmp_path, tmp_path)
    assert [file.read_text() for file in sorted(tmp_path.glob("*/scan"))] == ["- - -\n"] * 2
    assert [argv[:2] for argv in commands_run] == [("udevadm", "settle")]


@pytest.mark.parametrize(
    ("blockdev_result", "is_refreshed"),
    [((0, "1073741824\n"), True), ((0, "3217031168\n"), False), ((1, ""), False)],
)
def test_volume_extended_by_another_node_is_refreshed(
    blockdev_result: tuple[int, str], *, is_refreshed: bool
) -> None:
    """LVM reports about 3 GiB, so a local device that still has 1 GiB needs a refresh.

    An inactive volume has no device, so ``blockdev`` fails and nothing is refreshed.
    """
    commands = FakeCommands({"lvs": (0, "  3217031168\n"), "blockdev": blockdev_result})
    steps = refresh_steps(commands, "vg-san", "one")
    assert [step.argv for step in steps] == [("lvchange", "--refresh", "vg-san/one")] * is_refreshed


def test_volume_that_does_not_exist_yet_is_not_refreshed() -> None:
    assert refresh_steps(FakeCommands({}), "vg-san", "one") == []
