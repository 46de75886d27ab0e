"""Faults of SBD in the site file, what is left out, and what the roles are told."""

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

APPLES = [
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
#: Those whose line is elsewhere than where the text was altered, with the beginning of the line.
ELSEWHERE = {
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


@pytest.mark.parametrize("apple", APPLES, ids=lambda apple: apple.name)
def test_fault_is_told_with_its_line(apple: InvalidCase, tmp_path: Path) -> None:
    text, line = alter_site_text(apple.old, apple.new, VALID_SBD_SITE)
    found = problems_of(tmp_path, text)
    if apple.name not in ELSEWHERE:
        assert found == [f"{line}: {apple.message}"]
        return
    beginning, words = ELSEWHERE[apple.name]
    rows = text.splitlines()
    number = next(n for n, row in enumerate(rows, 1) if row.startswith(beginning))
    assert found == [f"{number}: {words}"]


def test_a_node_of_the_failover_pair_has_no_disks_of_the_cluster(tmp_path: Path) -> None:
    text = VALID_SBD_SITE.replace(
        "hardware:\n",
        "ha:\n  address: control\n  volumes:\n    database: {mount: /srv/pair}\n  services: []\n"
        "hardware:\n",
        1,
    ).replace("  node1:\n", "  control2:\n    roles: [control]\n    hardware: box\n"
              "    addresses: {service: 10.20.0.12}\n  node1:\n", 1)  # fmt: skip
    found = [line for line in problems_of(tmp_path, text) if "fence_sbd" in line]
    assert [line.partition(": ")[2] for line in found] == [
        f"hardware.box.fence[1].agent: fence_sbd is for members of the cluster, and {name} is in"
        f" the HA pair; give {name} a fence: of its own, with its BMC"
        for name in ("control1", "control2")
    ]


def test_a_good_site_has_no_advice(tmp_path: Path) -> None:
    assert notes_of(tmp_path, VALID_SBD_SITE) == []


@pytest.mark.parametrize(
    ("old", "new", "advice"),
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
def test_advice(old: str, new: str, advice: str, tmp_path: Path) -> None:
    text = alter_site_text(old, new, VALID_SBD_SITE)[0]
    assert [note.partition(" note: ")[2] for note in notes_of(tmp_path, text)] == [advice]


def test_paths_need_the_part_that_joins_them(tmp_path: Path) -> None:
    """One disk of one path, without any SAN, is good for two members."""
    text = VALID_SBD_SITE.replace(
        VALID_SBD_SITE[VALID_SBD_SITE.index("san:\n") : VALID_SBD_SITE.index("opennebula:\n")], ""
    )
    line = next(n for n, row in enumerate(text.splitlines(), 1) if "sbd1:" in row)
    assert problems_of(tmp_path, text) == [
        f"{line}: cluster.sbd.disks.sbd1: 2 paths need multipath, which b2ct sets up with the"
        " section san only; add a section san, or write paths: 1"
    ]
    one = text.replace(_WWID, f"{_WWID}, paths: 1").replace("tm_mad: qcow2", "tm_mad: local")
    assert [note.partition(": ")[2] for note in notes_of(tmp_path, one)] == [
        "note: cluster: the site has no section san, so the cluster shares no storage; add the"
        " section san, or remove this one"
    ]


@pytest.mark.parametrize(
    ("said", "times"),
    [
        ("", (30, 60, 120)),
        ("    watchdog_timeout: 60\n", (60, 120, 180)),
        ("    watchdog_timeout: 30\n    msgwait: 200\n", (30, 200, 300)),
        ("    msgwait: 90\n    fence_timeout: 110\n", (30, 90, 110)),
    ],
)
def test_times_follow_from_each_other(
    said: str, times: tuple[int, int, int], tmp_path: Path
) -> None:
    (tmp_path / "site.yml").write_text(
        VALID_SBD_SITE.replace("    disks:\n", f"{said}    disks:\n")
    )
    found = load_site(tmp_path).sbd_times
    assert (found.watchdog, found.msgwait, found.fence) == times


def test_one_path_needs_less_time(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(VALID_SBD_SITE.replace(_WWID, f"{_WWID}, paths: 1"))
    assert load_site(tmp_path).sbd_times.watchdog == 15


def test_what_the_roles_are_told(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(VALID_SBD_SITE)
    found = inventory(load_site(tmp_path))
    member = found.host_variables["node1"]
    disks = {"sbd1": {"wwid": "3600508b400105e2100009000004b0000", "paths": 2}}
    assert member["cluster_sbd_disks"] == disks
    assert member["cluster_sbd_watchdog"] == "/dev/watchdog"
    assert (member["cluster_sbd_watchdog_timeout"], member["cluster_sbd_msgwait"]) == (30, 60)
    assert member["cluster_fence_timeout"] == 120
    # It gets its name with the disks of the SAN, and is none of them.
    assert member["san_named_luns"] == disks
    assert set(member["san_luns"]) == {"disk1", "disk2"}
    levels = [(one["agent"], one["level"]) for one in member["cluster_fencing"]["node2"]]
    assert levels == [("fence_ipmilan", 1), ("fence_sbd", 2)]
    # Control nodes see no disk of it.
    outside = found.host_variables["control1"]["fence_nodes"]["node2"]
    assert [one["agent"] for one in outside] == ["fence_ipmilan"]


def test_nobody_outside_fences_with_disks_alone(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(VALID_SBD_SITE.replace(f"      - {{{FENCE_AGENT}}}\n", ""))
    control = inventory(load_site(tmp_path)).host_variables["control1"]
    assert control["fence_nodes"] == {}
    assert "opennebula_frontend_fenced_hosts" not in control


def test_a_site_without_it_is_told_nothing_of_it(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(GOOD_SAN)
    member = inventory(load_site(tmp_path)).host_variables["node1"]
    assert [name for name in member if "sbd" in name or name == "cluster_fence_timeout"] == []
