"""SBD in site.yml: the errors that are reported, the defaults, and the roles' variables."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.san_cluster import FENCE_AGENT
from tests.support.sites.san_cluster import VALID_SAN_SITE as GOOD_SAN
from tests.support.sites.sbd import SBD, VALID_SBD_SITE
from tests.support.sites.site_texts import InvalidCase, alter_site_text, notes_of, problems_of

_WWID = '"3600508b400105e2100009000004b0000"'

ERROR_CASES = [
    InvalidCase(
        "no_disk_of_two_members",
        '    disks:\n      sbd1: {wwid: "3600508b400105e2100009000004b0000"}\n',
        "    disks: {} #!\n",
        "cluster.sbd.disks: without a disk two members cannot decide which one continues: neither"
        " has a majority; name one disk, or three on different arrays",
    ),
    InvalidCase(
        "two_disks",
        "    disks:\n",
        "    disks: #!\n      sbd2: {wwid: '3600508b400105e2100009000004c0000'}\n",
        "cluster.sbd.disks: with two disks fencing stops working when one of them is lost;"
        " name one disk, or three on different arrays",
    ),
    InvalidCase(
        "four_disks",
        "    disks:\n",
        "    disks: #!\n"
        + "".join(
            f"      more{n}: {{wwid: '3600508b400105e2100009000004c000{n}'}}\n" for n in range(3)
        ),
        "cluster.sbd.disks: SBD uses three disks at most, and there are 4; name one disk, or"
        " three on different arrays",
    ),
    InvalidCase(
        "same_disk",
        "    disks:\n",
        f"    disks:\n      sbd3: {{wwid: '3600508b400105e2100009000004c0000'}}\n"
        f"      sbd2: {{wwid: {_WWID}}}\n",
        "",
    ),
    InvalidCase(
        "disk_with_data",
        _WWID + "}",
        '"3600508b400105e210000900000490000"} #!',
        "cluster.sbd.disks.sbd1.wwid: is the disk 'disk1' of the section san, which holds data;"
        " give SBD a disk of its own; a few MiB are enough",
    ),
    InvalidCase(
        "name_of_another",
        "      sbd1: {wwid",
        "      disk2: #!\n        {wwid",
        "cluster.sbd.disks.disk2: a disk of the san has this name, and both would be"
        " /dev/mapper/disk2; choose another name",
    ),
    InvalidCase(
        "wwid_is_a_kernel_name",
        _WWID,
        "sdb #!\n       ",
        "cluster.sbd.disks.sbd1.wwid: 'sdb' changes between boots; write the WWID, as 'multipath"
        " -ll' or /usr/lib/udev/scsi_id -g -u DEVICE prints it",
    ),
    InvalidCase(
        "installed_on_it",
        "    serial: SN0003\n",
        "    serial: SN0003\n    disk: {by_id: wwn-0x600508b400105e2100009000004b0000}\n",
        "",
    ),
    InvalidCase(
        "consent_for_nothing",
        "    disks:\n",
        "    erase: {sbd2: ext4 a4e1} #!\n    disks:\n",
        "cluster.sbd.erase.sbd2: unknown disk 'sbd2'; did you mean 'sbd1'?",
    ),
    InvalidCase(
        "counts_as_dead_too_early",
        "    disks:\n",
        "    watchdog_timeout: 30\n    msgwait: 45 #!\n    disks:\n",
        "cluster.sbd.msgwait: 45 s: a member would count as dead while its watchdog of 30 s may"
        " still let it write; write at least 60, or leave it out",
    ),
    InvalidCase(
        "gives_up_too_early",
        "    disks:\n",
        "    msgwait: 100\n    fence_timeout: 120 #!\n    disks:\n",
        "cluster.sbd.fence_timeout: Pacemaker would give up after 120 s, before a poison "
        "pill counts as"
        " delivered (100 s); write at least 121, or leave it out",
    ),
    InvalidCase(
        "watchdog_too_short",
        "    disks:\n",
        "    watchdog_timeout: 2 #!\n    disks:\n",
        "cluster.sbd.watchdog_timeout: '2' is too small; the minimum is 5",
    ),
    InvalidCase(
        "no_watchdog",
        "    disks:\n",
        "    watchdog: /dev/null #!\n    disks:\n",
        "cluster.sbd.watchdog: '/dev/null' is not valid; write the device of a watchdog, such as"
        " /dev/watchdog",
    ),
    InvalidCase(
        "agent_without_disks",
        SBD,
        "",
        "",
    ),
    InvalidCase(
        "disks_without_agent",
        "      - {agent: fence_sbd}\n",
        "",
        "",
    ),
    InvalidCase(
        "options_of_b2ct",
        "{agent: fence_sbd}",
        "agent: fence_sbd\n        options: {devices: /dev/sdb} #!",
        "hardware.box.fence[1].options: b2ct itself sets devices of fence_sbd; remove it",
    ),
    InvalidCase(
        "plug_of_b2ct",
        "{agent: fence_sbd}",
        "agent: fence_sbd\n        options: {port: other} #!",
        "hardware.box.fence[1].options: b2ct itself sets plug of fence_sbd; remove it",
    ),
    InvalidCase(
        "together_with_a_board",
        "      - {agent: fence_sbd}\n",
        "      - {agent: fence_sbd, with_previous: true} #!\n",
        "hardware.box.fence[1]: fence_sbd cannot be combined with another device in one level;"
        " make it a level of its own: no with_previous at it, nor at the entry after it",
    ),
]
#: Cases whose error is not reported on the altered line: the start of the reported line, and the
#: message.
ERRORS_ON_OTHER_LINE = {
    "installed_on_it": (
        "    disk: {by_id: wwn-0x6005",
        "nodes.node2.disk.by_id: 'wwn-0x600508b400105e2100009000004b0000' is"
        " cluster.sbd.disks.sbd1, which several nodes use; name a disk of this node alone",
    ),
    "same_disk": (
        "      sbd1:",
        "cluster.sbd.disks.sbd1.wwid: is the same disk as 'sbd2'; write the WWID of another disk,"
        " or remove one",
    ),
    "agent_without_disks": (
        "      - {agent: fence_sbd}",
        "hardware.box.fence[1].agent: fence_sbd needs a disk that all members of the cluster share;"
        " describe it under cluster: sbd: {disks: …} (docs/core/set-up-the-san.md)",
    ),
    "disks_without_agent": (
        "  sbd:",
        "cluster.sbd: no member uses it for fencing; add an entry agent: fence_sbd under fence of"
        " the members, or remove sbd",
    ),
}


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_sbd_setting_is_reported_with_its_line(case: InvalidCase, tmp_path: Path) -> None:
    """Each case edits a valid SBD site, and must cause exactly one error.

    It is on the line marked ``#!``, unless ``ERRORS_ON_OTHER_LINE`` gives the line and the message.
    """
    text, line = alter_site_text(case.old, case.new, VALID_SBD_SITE)
    problems = problems_of(tmp_path, text)
    if case.name not in ERRORS_ON_OTHER_LINE:
        assert problems == [f"{line}: {case.message}"]
        return
    line_start, message = ERRORS_ON_OTHER_LINE[case.name]
    rows = text.splitlines()
    line_number = next(n for n, row in enumerate(rows, 1) if row.startswith(line_start))
    assert problems == [f"{line_number}: {message}"]


def test_fence_sbd_is_refused_for_nodes_of_the_ha_pair(tmp_path: Path) -> None:
    text = VALID_SBD_SITE.replace(
        "hardware:\n",
        "ha:\n  address: control\n  volumes:\n    database: {mount: /srv/pair}\n  services: []\n"
        "hardware:\n",
        1,
    ).replace("  node1:\n", "  control2:\n    roles: [control]\n    hardware: box\n"
              "    addresses: {service: 10.20.0.12}\n  node1:\n", 1)  # fmt: skip
    sbd_problems = [line for line in problems_of(tmp_path, text) if "fence_sbd" in line]
    assert [line.partition(": ")[2] for line in sbd_problems] == [
        f"hardware.box.fence[1].agent: fence_sbd is for members of the cluster, and {name} is in"
        f" the HA pair; give {name} a fence: of its own, with its BMC"
        for name in ("control1", "control2")
    ]


def test_valid_sbd_site_gets_no_notes(tmp_path: Path) -> None:
    assert notes_of(tmp_path, VALID_SBD_SITE) == []


@pytest.mark.parametrize(
    ("old", "new", "expected_note"),
    [
        (
            f"      - {{{FENCE_AGENT}}}\n",
            "",
            "cluster.sbd: control nodes see none of its disks and cannot switch off node1 and"
            " node2: OpenNebula does not start their VMs elsewhere; write the"
            " BMC as the first entry of fence, and this as the second",
        ),
        (
            "    serial: SN0003\n",
            f"    serial: SN0003\n    fence: [{{{FENCE_AGENT}}}]\n",
            "cluster.sbd: node2 is not fenced through it; add an entry agent: fence_sbd under"
            " fence",
        ),
        (
            "    disks:\n",
            "    watchdog_timeout: 15\n    disks:\n",
            "cluster.sbd.watchdog_timeout: a path that dies may be noticed only after 25 s, and a"
            " watchdog of 15 s resets the members before; write 30, or leave it out",
        ),
    ],
)
def test_risky_sbd_setup_gets_a_note(
    old: str, new: str, expected_note: str, tmp_path: Path
) -> None:
    text = alter_site_text(old, new, VALID_SBD_SITE)[0]
    assert [note.partition(" note: ")[2] for note in notes_of(tmp_path, text)] == [expected_note]


def test_multipath_sbd_disk_requires_the_san_section(tmp_path: Path) -> None:
    """Without a SAN, one SBD disk with a single path is still valid for two members."""
    text = VALID_SBD_SITE.replace(
        VALID_SBD_SITE[VALID_SBD_SITE.index("san:\n") : VALID_SBD_SITE.index("opennebula:\n")], ""
    )
    line = next(n for n, row in enumerate(text.splitlines(), 1) if "sbd1:" in row)
    assert problems_of(tmp_path, text) == [
        f"{line}: cluster.sbd.disks.sbd1: 2 paths need multipath, which b2ct sets up with the"
        " section san only; add a section san, or write paths: 1"
    ]
    single_path_text = text.replace(_WWID, f"{_WWID}, paths: 1").replace(
        "tm_mad: qcow2", "tm_mad: local"
    )
    assert [note.partition(": ")[2] for note in notes_of(tmp_path, single_path_text)] == [
        "note: cluster: the site has no section san, so the cluster shares no storage; add the"
        " section san, or remove this one"
    ]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("", (30, 60, 120)),
        ("    watchdog_timeout: 60\n", (60, 120, 180)),
        ("    watchdog_timeout: 30\n    msgwait: 200\n", (30, 200, 300)),
        ("    msgwait: 90\n    fence_timeout: 110\n", (30, 90, 110)),
    ],
)
def test_unset_sbd_timeouts_are_derived_from_those_that_are_set(
    settings: str, expected: tuple[int, int, int], tmp_path: Path
) -> None:
    """``expected`` is the watchdog, msgwait and fence timeouts, in seconds."""
    (tmp_path / "site.yml").write_text(
        VALID_SBD_SITE.replace("    disks:\n", f"{settings}    disks:\n")
    )
    timeouts = load_site(tmp_path).sbd_times
    assert (timeouts.watchdog, timeouts.msgwait, timeouts.fence) == expected


def test_single_path_sbd_disk_gets_shorter_watchdog_timeout(tmp_path: Path) -> None:
    """The timeout is 15 s instead of 30, as there is no multipath failover to wait for."""
    (tmp_path / "site.yml").write_text(VALID_SBD_SITE.replace(_WWID, f"{_WWID}, paths: 1"))
    assert load_site(tmp_path).sbd_times.watchdog == 15


def test_inventory_passes_sbd_disks_timeouts_and_levels_to_roles(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(VALID_SBD_SITE)
    site_inventory = inventory(load_site(tmp_path))
    member = site_inventory.host_variables["node1"]
    disks = {"sbd1": {"wwid": "3600508b400105e2100009000004b0000", "paths": 2}}
    assert member["cluster_sbd_disks"] == disks
    assert member["cluster_sbd_watchdog"] == "/dev/watchdog"
    assert (member["cluster_sbd_watchdog_timeout"], member["cluster_sbd_msgwait"]) == (30, 60)
    assert member["cluster_fence_timeout"] == 120
    # The SBD disk gets its multipath name with the SAN's LUNs, but is not one of them.
    assert member["san_named_luns"] == disks
    assert set(member["san_luns"]) == {"disk1", "disk2"}
    levels = [(device["agent"], device["level"]) for device in member["cluster_fencing"]["node2"]]
    assert levels == [("fence_ipmilan", 1), ("fence_sbd", 2)]
    # Control nodes do not see the SBD disk, so they fence only through the BMC.
    devices_on_control = site_inventory.host_variables["control1"]["fence_nodes"]["node2"]
    assert [device["agent"] for device in devices_on_control] == ["fence_ipmilan"]


def test_control_node_cannot_fence_members_that_have_only_sbd(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(VALID_SBD_SITE.replace(f"      - {{{FENCE_AGENT}}}\n", ""))
    control = inventory(load_site(tmp_path)).host_variables["control1"]
    assert control["fence_nodes"] == {}
    assert "opennebula_frontend_fenced_hosts" not in control


def test_site_without_sbd_gets_no_sbd_variables(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(GOOD_SAN)
    member = inventory(load_site(tmp_path)).host_variables["node1"]
    assert [name for name in member if "sbd" in name or name == "cluster_fence_timeout"] == []
