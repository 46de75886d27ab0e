"""Notes, which advise without refusing a site; and that one error causes no follow-up errors."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.check.nodes.volumes import reserved_bytes
from b2ct.model import RELEASES, Family, ReleaseId, Role
from b2ct.render.el.facts import FACTS
from tests.support.sites.site_texts import BASE, InvalidCase, alter_site_text, notes_of, problems_of

NOTE_CASES = [
    InvalidCase(
        "legacy_with_consent",
        "release: almalinux-9",
        "release: centos-7 #!\n  allow_legacy: true",
        "install.release: CentOS 7.9 has had no security updates for years;"
        " keep such nodes off public networks",
    ),
    InvalidCase(
        "stream_has_no_errata",
        "release: almalinux-9",
        "release: centos-stream-9 #!",
        "install.release: CentOS Stream 9 marks no update as one for security, so none is installed"
        " at night; run b2ct update regularly, or choose AlmaLinux or Rocky Linux",
    ),
    InvalidCase(
        "no_control",
        "roles: [control]",
        "roles: [hypervisor]",
        "nodes: no node has the role control, so no cloud front-end will run here;"
        " give one node roles: [control]",
    ),
    InvalidCase(
        "hardware_unused",
        "hardware:\n",
        "hardware:\n  old: {} #!\n",
        "hardware.old: no node uses this hardware; remove it, or use it",
    ),
    InvalidCase(
        "mirror_unused",
        "  release: almalinux-9",
        "  release: almalinux-9\n  mirrors:\n    debian-12: {url: 'http://m.example.org'} #!",
        "install.mirrors.debian-12: no node installs Debian 12; remove this mirror",
    ),
    InvalidCase(
        "lacp",
        "      bond0: {members: [ens1f0, ens1f1], mode: active-backup}",
        "      bond0: {members: [ens1f0, ens1f1], mode: 802.3ad} #!",
        "hardware.box.bonds.bond0: 802.3ad works only with a switch that groups these ports (LACP);"
        " without it use active-backup",
    ),
    InvalidCase(
        "consent_to_a_kernel_name",
        "      rule: {type: nvme, min_size: 900GB}\n",
        "      device: nvme0n1 #!\n      consent_to_unstable_name: true\n",
        "hardware.box.disk.device: 'nvme0n1' may be another disk at the next boot, even a USB"
        " key; by_id, by_path, serial and rule stay the same",
    ),
    InvalidCase(
        "wide_rule",
        "rule: {type: nvme, min_size: 900GB}",
        "rule: {type: nvme} #!",
        "hardware.box.disk.rule: the rule takes any nvme disk; a server with two of them will"
        " refuse to install; add min_size and max_size",
    ),
    InvalidCase(
        "erase_anything",
        "      size: 960GB",
        "      size: 960GB\n      erase: anything #!",
        "hardware.box.disk.erase: everything on the disk is erased without a question;"
        " blank or b2ct is safer once the site runs",
    ),
    InvalidCase(
        "size_unknown",
        "    disk:\n      rule: {type: nvme, min_size: 900GB}\n      size: 960GB\n",
        "    disk: #!\n      by_path: pci-0000:3b:00.0-nvme-1\n",
        "hardware.box.disk: b2ct cannot check whether the volumes fit without the disk's size;"
        " add size:, such as 480GB",
    ),
    InvalidCase(
        "small_root",
        "root: {size: 40GiB",
        "root: {size: 6GiB #!\n       ",
        "hardware.box.volumes.root.size: 6 GiB is little for /, because updates and logs need"
        " space; 10 GiB or more is usual",
    ),
    InvalidCase(
        "kept_by_no_medium",
        "mount: /var/lib/one}",
        "mount: /var/lib/one, keep: true} #!",
        "hardware.box.volumes.images.keep: the installer of Enterprise Linux erases this volume,"
        " because only USB keys with a system image keep data, and they install Debian; "
        "save the data"
        " elsewhere before you install such a server again",
    ),
    InvalidCase(
        "kept_on_a_disk_that_stays",
        "mount: /var/lib/one}",
        "mount: /var/lib/one, keep: true} #!",
        "hardware.box.volumes.images.keep: the server cannot be installed again, because erase:"
        " blank also protects the old system on the disk; write erase: b2ct below disk:, which"
        " erases the old system and keeps this volume",
    ),
    InvalidCase(
        "replicas_of_different_size",
        "    serial: SN0002\n",
        "    serial: SN0002\n    volumes: {r0: {purpose: drbd, size: 9GiB}} #!\n",
        "nodes.node1.volumes.r0.size: 'r0' has a different size on control1, line 49:"
        " DRBD uses the smaller one; give both the same size",
    ),
    InvalidCase(
        "unrecognised",
        "    serial: SN0002\n"
        '    macs: {eno1: "52:54:00:20:01:11", ens1f0: "52:54:00:20:01:12",'
        ' ens1f1: "52:54:00:20:01:13"}\n',
        "    nics: [eno1, ens1f0, ens1f1]\n",
        "nodes.node1: the installer cannot recognise it without a MAC address or serial number;"
        " add macs: or serial:, or answer the installer's questions",
    ),
]
EXTRA_EDITS = {
    "kept_on_a_disk_that_stays": [("release: almalinux-9", "release: debian-12")],
    "replicas_of_different_size": [
        ("serial: SN0001", "serial: SN0001\n    volumes: {r0: {purpose: drbd, size: 8GiB}}")
    ],
}


@pytest.mark.parametrize("case", NOTE_CASES, ids=lambda case: case.name)
def test_risky_setting_gets_exactly_one_note_with_its_line(
    case: InvalidCase, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each case edits a valid site, and must cause one note, on the line marked ``#!`` if any.

    ansible-core's version is fixed at 2.16, so that the installed one causes no further note.
    """
    text, line = alter_site_text(case.old, case.new)
    for old, new in EXTRA_EDITS.get(case.name, []):
        text, _ = alter_site_text(old, new, text)
        line = alter_site_text(old, new, text.replace(new, old))[1]
    monkeypatch.setattr("b2ct.check.nodes.releases.version", lambda _: "2.16.19")
    site_notes = notes_of(tmp_path, text)
    expected = f"{line}: note: {case.message}"
    if not line:
        site_notes = [entry.partition(": ")[2] for entry in site_notes]
        expected = f"note: {case.message}"
    assert site_notes == [expected]


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-8"])
def test_el_8_gets_a_note_if_ansible_core_is_newer_than_2_16(
    release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text, line = alter_site_text(
        "release: almalinux-9", f"release: {release} #!\nopennebula: {{version: '6.10'}}"
    )
    for ansible_version in ("2.17.0", "2.19.14"):
        monkeypatch.setattr(
            "b2ct.check.nodes.releases.version",
            lambda _, ansible_version=ansible_version: ansible_version,
        )
        assert notes_of(tmp_path, text) == [
            f"{line}: note: install.release: install media can be built, but ansible-core "
            f"{ansible_version} on this"
            " workstation cannot manage the packages of "
            f"{RELEASES[ReleaseId(release)].title}: its dnf"
            " has Python 3.6; before you deploy: pip install 'ansible-core~=2.16.0' (no longer"
            " maintained); or choose EL 9"
        ]
    monkeypatch.setattr("b2ct.check.nodes.releases.version", lambda _: "2.16.19")
    assert notes_of(tmp_path, text) == []


def test_valid_base_site_gets_no_notes(tmp_path: Path) -> None:
    assert notes_of(tmp_path, BASE) == []


def test_node_without_mac_or_serial_is_refused_if_installer_cannot_ask(tmp_path: Path) -> None:
    """With ``ask: []``, the installer may not ask which node it is running on."""
    text = BASE.replace("release: almalinux-9", "release: almalinux-9\n  ask: []")
    text = text.replace("    serial: SN0002\n", "").replace(
        '    macs: {eno1: "52:54:00:20:01:11", ens1f0: "52:54:00:20:01:12",'
        ' ens1f1: "52:54:00:20:01:13"}',
        "    nics: [eno1, ens1f0, ens1f1]",
    )
    assert problems_of(tmp_path, text) == [
        "52: nodes.node1: the installer cannot recognise it without a MAC address or serial number;"
        " add macs: or serial:, or let install.ask ask"
    ]


def test_by_id_of_usb_device_or_partition_is_refused(tmp_path: Path) -> None:
    text = BASE.replace(
        "    serial: SN0002\n", "    serial: SN0002\n    disk: {by_id: usb-Stick-0:0}\n"
    ).replace("    serial: SN0001\n", "    serial: SN0001\n    disk: {by_id: wwn-0x5-part1}\n")
    partition_problem, usb_problem = problems_of(tmp_path, text)
    assert "'wwn-0x5-part1' is a partition; name the whole disk" in partition_problem
    assert "'usb-Stick-0:0' is a USB device, like the USB key" in usb_problem


def test_role_that_no_release_supports_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from dataclasses import replace

    for release_id, release in RELEASES.items():
        monkeypatch.setitem(
            RELEASES, release_id, replace(release, roles=frozenset({Role.HYPERVISOR}))
        )
    assert problems_of(tmp_path, BASE) == [
        "46: nodes.control1.roles[0]: no release supports the role 'control'; remove the role"
    ]


def test_centos_6_refuses_modern_keys_https_vlans_and_xfs(tmp_path: Path) -> None:
    text = BASE.replace("almalinux-9", "centos-6\n  allow_legacy: true").replace(
        "root: {size: 40GiB", "root: {filesystem: xfs, size: 40GiB"
    )
    text = text.replace("    purpose: service", "    purpose: service\n    vlan: 7")
    problems = problems_of(tmp_path, text)
    assert [entry.partition("; ")[0] for entry in problems] == [
        "11: site.admins[0].ssh_keys: CentOS 6.7 understands none of these keys",
        "30: install.release: the installer of CentOS 6.7 can use https:// addresses only if you"
        " enable it by hand",
        "37: hardware.box.attach.service: the installer of CentOS 6.7 does not support VLANs",
        "43: hardware.box.volumes.root.filesystem: the installer of CentOS 6 cannot create xfs",
    ]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        # Checks that depend on a malformed value are skipped; the other checks still run.
        ("    disk:\n      rule: {type: nvme", "    disk:\n      rule: {typ: nvme"),
        ("      root: {size: 40GiB, mount: /}", "      root: {size: 40, mount: /}"),
        ("  private:\n    purpose: private", "  private:\n    purpose: privat"),
        ("  service:\n    purpose: service", "  service:\n    purpose: servic"),
        ("      subnet: 10.20.0.0/24", "      subnet: 10.20.0.0/33"),
        ("    hardware: box\n    serial: SN0001", "    hardware: box!\n    serial: SN0001"),
        ("    addresses: {service: 10.20.0.11}", "    addresses: {service: x}"),
        ("      gateway: 10.20.0.1", "      gateway: x"),
        ("attach:\n      service: {device: eno1}", "attach:\n      service: {device: ''}"),
        ("release: almalinux-9", "release: almalinux-1"),
        ("  dns: {servers: [192.0.2.53]}", "  dns: {servers: []}"),
    ],
)
def test_one_malformed_value_causes_exactly_one_problem(old: str, new: str, tmp_path: Path) -> None:
    text, _ = alter_site_text(old, new)
    assert len(problems_of(tmp_path, text)) == 1
    # Independent rules still run: the time zone is checked by a rule, not by the schema.
    with_two_errors, _ = alter_site_text("timezone: Europe/Rome", "timezone: Europe/Rom", text)
    problems = problems_of(tmp_path, with_two_errors)
    assert len(problems) == 2
    assert any("'Europe/Rom' is not a time zone" in entry for entry in problems)


def test_reserved_disk_space_covers_boot_and_efi_partitions() -> None:
    """The sums are in MiB: /boot, the EFI partition, and partition table and LVM metadata."""
    for release in RELEASES.values():
        if release.family is Family.EL:
            facts = FACTS[release.major]
            assert reserved_bytes(release) >= (facts.boot_mib + facts.efi_mib) << 20, release.id
    assert reserved_bytes(RELEASES[ReleaseId.ALMALINUX_9]) == (1024 + 600 + 64) << 20
    assert reserved_bytes(RELEASES[ReleaseId.ROCKY_10]) == (2048 + 600 + 64) << 20


@pytest.mark.parametrize(
    ("arguments", "note_count"),
    [("rd.iscsi.firmware, rd.iscsi.ibft", 1), ("ip=ibft", 1), ("iscsi_tcp.max_lun=4", 0)],
)
def test_kernel_arguments_for_iscsi_boot_get_a_note(
    tmp_path: Path, arguments: str, note_count: int
) -> None:
    text = BASE.replace("    bonds:\n", f"    kernel_arguments: [{arguments}]\n    bonds:\n")
    argument_notes = [
        note for note in notes_of(tmp_path, text) if "hardware.box.kernel_arguments" in note
    ]
    assert ["system disk on iSCSI" in note for note in argument_notes] == [True] * note_count
