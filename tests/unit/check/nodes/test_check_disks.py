"""Mirrors, additional disks and mount options: what is refused, and what is derived from them."""

from __future__ import annotations

import pytest

from b2ct import show
from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, alter_site_text, notes_of, problems_of

MIRROR = "{raid: 1, members: [{by_path: a}, {by_path: b}], size: 480GB}"
DATA_DISK = "{raid: 6, rule: {type: hdd, min_size: 4TB}, count: 6}"
IMAGES_VOLUME = "size: rest, mount: /var/lib/one, disk: data"
SITE = BASE.replace(
    "    disk:\n      rule: {type: nvme, min_size: 900GB}\n      size: 960GB\n",
    f"    disk: {MIRROR}\n    disks:\n      data: {DATA_DISK}\n",
).replace(
    "size: rest, mount: /var/lib/one}",
    f"{IMAGES_VOLUME}}}\n      tmp: {{size: rest, mount: /tmp, options: [nodev, nosuid]}}",
)
NODE1_SERIAL = "    serial: SN0002\n"

REFUSED = [
    (MIRROR, "{raid: 1, by_path: [a, b]}", "for a mirror write raid: 1 and members:"),
    (MIRROR, "{raid: 1, by_path: a}", "disk.raid: RAID 1 needs 2 disks or more, not 1"),
    (MIRROR, "{raid: 1}", "no setting selects the disk; add members, or rule and count"),
    ("raid: 1, ", "", "disk.members: several disks need a RAID level"),
    ("raid: 1, ", "raid: 0, ", "cannot start from one disk of a RAID 0"),
    ("raid: 1, ", "raid: 1, serial: X, ", "serial and members both choose disks"),
    ("raid: 1, ", "raid: 1, count: 2, ", "count says how many disks a rule matches"),
    ("raid: 6", "raid: 4", "'4' is not a level of RAID"),
    ("count: 6", "count: 3", "disks.data.raid: RAID 6 needs 4 disks or more, not 3"),
    ("by_path: b", "by_path: a", "members[1].by_path: line 37 chooses the same disk"),
    ("by_path: b", "by_path: pci-0-usb-0", "is a USB device, like the USB key"),
    ("by_path: b", "serial: X", "2 nodes cannot have the same drive 'X'"),
    (DATA_DISK, "{by_path: b}", "disks.data.by_path: line 37 chooses the same disk"),
    (DATA_DISK, "{device: sdc}", "kernel names such as 'sdc' can change"),
    ("disk: data", "disk: date", "disks: has no entry 'date'; did you mean 'data'?"),
    ("disk: data", "disk: {by_path: c}", "as disks: {data: {by_path: …}}, and write disk: data"),
    (IMAGES_VOLUME, "size: 9GB, mount: /var/lib/one", "no volume lies on this disk"),
    ("mount: /}", "mount: /, disk: data}", "/ must be on the system's disk"),
    (IMAGES_VOLUME, IMAGES_VOLUME.replace("rest", "17TB"),
     "the RAID 6 of 6 disks of 3.6 TiB has 14.6 TiB"),
    ("size: 40GiB", "size: 600GB", "the RAID 1 of 2 disks of 447.0 GiB has 447.0 GiB"),
    ("[nodev, nosuid]", "[ro]", "with ro the installer and the services cannot write"),
    ("disk: data", "disk: data, options: [noexec]", "programs in /var/lib/one do not work"),
    ("size: 8GiB", "size: 8GiB, options: [discard]", "a swap volume is not mounted"),
    ("almalinux-9", "centos-7\n  allow_legacy: true", "CentOS 7.9 on one disk only"),
    ("disk: data}", "disk: data, keep: true}\n      x: {size: 1GB, mount: /x, disk: data}",
     "keeps all volumes of a further disk or none, and disk data also has x"),
    (NODE1_SERIAL, f"{NODE1_SERIAL}    disk: {{serial: X}}\n",
     "RAID 1 needs 2 disks or more, not 1"),
    (NODE1_SERIAL, f"{NODE1_SERIAL}    disks: {{date: none}}\n", "has no disk 'date' to leave out"),
]  # fmt: skip


@pytest.mark.parametrize(("old", "new", "message"), REFUSED, ids=[row[2][:40] for row in REFUSED])
def test_invalid_disk_setting_is_refused(tmp_path, old, new, message):
    problems = problems_of(tmp_path, alter_site_text(old, new, SITE)[0])
    assert problems and all(message in problem for problem in problems), problems


def test_node_can_override_the_disks_of_its_hardware(tmp_path):
    """node1 overrides single disk settings and inherits the rest. control1 drops the RAID.

    Each tuple is a volume group's name, RAID level, number of drives and erase policy.
    """
    node1_disks = (
        "    disk: {members: [{serial: X}, {serial: Y}]}\n    disks: {data: {erase: b2ct}}\n"
    )
    control1_disk = "    serial: SN0001\n    disk: {raid: none, serial: Z}\n"
    text = SITE.replace(NODE1_SERIAL, NODE1_SERIAL + node1_disks).replace(
        "    serial: SN0001\n", control1_disk
    )
    assert not [note for note in notes_of(tmp_path, text) if "disk" in note]
    nodes = load_site(tmp_path).resolved
    groups = [
        (group.name, group.raid, len(group.disk.drives), group.disk.erase)
        for group in nodes["node1"].groups
    ]
    assert groups == [("b2ct", 1, 2, "blank"), ("b2ct_data", 6, 6, "b2ct")]
    assert (nodes["control1"].disk.raid, len(nodes["control1"].disk.drives)) == (None, 1)


def test_additional_volume_group_appears_in_inventory_and_show(tmp_path):
    with_drbd_volume = "disk: data}\n      db: {purpose: drbd, size: 1GB, disk: data}"
    (tmp_path / "site.yml").write_text(SITE.replace("disk: data}", with_drbd_volume))
    site = load_site(tmp_path)
    variables = inventory(site).host_variables["node1"]
    assert variables["precheck_devices"] == ["/dev/b2ct_data/db"]
    assert variables["base_mount_options"] == {"/tmp": ["nodev", "nosuid"]}
    assert variables["b2ct_volumes"]["images"]["disk"] == "data"
    text = show.text(show.picture(site))
    assert "RAID 1 of a + b, 480 GB each" in text
    assert "data: RAID 6 of 6 hard disks of 4 TB or more; erase: blank\n      images" in text


def test_el_installer_can_keep_volume_on_additional_disk(tmp_path):
    """Anaconda itself preserves the volume, so it needs no install from a system image."""
    text = SITE.replace("disk: data}", "disk: data, keep: true}")
    assert not [note for note in notes_of(tmp_path, text) if "keep" in note]
    node = load_site(tmp_path).resolved["node1"]
    assert (node.kept, node.kept_by_image) == (("images",), ())
