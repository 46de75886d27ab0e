"""Checks of the HA pair: each error is reported with its line, its cause and a remedy."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from b2ct.errors import Fault, Note
from b2ct.load import read_site
from tests.support.sites.ha import SITE
from tests.support.sites.site_texts import BASE, InvalidCase, alter_site_text, notes_of, problems_of

#: The same site with replicated datastores, as `b2ct new` writes it.
REPLICATED_SITE = SITE.replace(
    "hardware:\n", "    images: {mount: /var/lib/one}\nhardware:\n"
).replace("nodes:\n", "      images: {purpose: drbd, size: 100GiB}\nnodes:\n")
ADDRESS_LINE = "  address: control\n"

ERROR_CASES = [
    InvalidCase(
        "one_node",
        ADDRESS_LINE,
        "  address: control\n  nodes: [control1] #!\n",
        "ha.nodes: an HA pair is two nodes, not 1; name the two under nodes, or give"
        " exactly two nodes the role control",
    ),
    InvalidCase(
        "unknown_node",
        ADDRESS_LINE,
        "  address: control\n  nodes:\n    - control1\n    - control3 #!\n",
        "ha.nodes[1]: unknown node 'control3'; did you mean 'control2'?",
    ),
    InvalidCase(
        "twice_the_same",
        ADDRESS_LINE,
        "  address: control\n  nodes:\n    - control1\n    - control1 #!\n",
        "ha.nodes[1]: 'control1' is named twice; name the other node of the HA pair",
    ),
    InvalidCase(
        "hypervisor",
        ADDRESS_LINE,
        "  address: control\n  nodes:\n    - control1\n    - node1 #!\n  units: []\n",
        "ha.nodes[1]: 'node1' is not a control node; name a node with roles: [control]",
    ),
    InvalidCase(
        "no_such_address",
        ADDRESS_LINE,
        "  address: controls #!\n",
        "ha.address: the network 'service' has no virtual IP 'controls'; did you mean 'control'?",
    ),
    InvalidCase(
        "no_such_link",
        "  links: [replica, service]\n",
        "  links:\n    - replicas #!\n    - service\n",
        "ha.links[0]: unknown network 'replicas'; did you mean 'replica'?",
    ),
    InvalidCase(
        "link_without_address",
        "    addresses: {service: 10.20.0.12, replica: 10.40.0.12}\n",
        "    addresses: {service: 10.20.0.12}\n",
        "ha.links[0]: control2 has no fixed IPv4 address on 'replica';"
        " add addresses: {replica: …} to the node, or name another network",
    ),
    InvalidCase(
        "one_link_twice",
        "  links: [replica, service]\n",
        "  links:\n    - service\n    - service #!\n",
        "ha.links[1]: 'service' is named twice; name another network",
    ),
    InvalidCase(
        "too_short",
        ADDRESS_LINE,
        "  address: control\n  keepalive: 2\n  deadtime: 8 #!\n",
        "ha.deadtime: a node would be fenced after 8 s, with a heartbeat every 2 s;"
        " write 10 or more; 20 is usual",
    ),
    InvalidCase(
        "too_short_for_heartbeat",
        ADDRESS_LINE,
        "  address: control\n  deadtime: 12 #!\n",
        "ha.deadtime: with Heartbeat 12 s is too short: when all links break, both nodes would"
        " switch each other off at once; write 15 or more; 20 is usual",
    ),
    InvalidCase(
        "unknown_volume",
        "    database: {mount: /var/lib/mysql}\n",
        "    data: {mount: /var/lib/mysql} #!\n",
        "ha.volumes.data: control1 has no volume 'data'; did you mean 'database'?",
    ),
    InvalidCase(
        "volume_of_another_purpose",
        "      database: {purpose: drbd, size: 100GiB}\n",
        "      database: {purpose: data, size: 100GiB, mount: /srv}\n",
        "ha.volumes.database: on control1 this volume is of purpose data;"
        " write purpose: drbd there, and remove its mount",
    ),
    InvalidCase(
        "copies_differ",
        "    serial: SN2\n",
        "    serial: SN2\n    volumes: {database: {purpose: drbd, size: 90GiB}}\n",
        "ha.volumes.database: the volume differs in size: 100 GiB on control1 and 90 GiB on"
        " control2; give both the same size",
    ),
    InvalidCase(
        "mounted_already",
        "      root: {size: 40GiB, mount: /}\n",
        "      root: {size: 40GiB, mount: /}\n      sql: {purpose: data, size: 9GiB,"
        " mount: /var/lib/mysql}\n",
        "ha.volumes.database.mount: on control1 the volume 'sql' is mounted at /var/lib/mysql;"
        " mount one of them elsewhere",
    ),
    InvalidCase(
        "data_stay_behind",
        "    database: {mount: /var/lib/mysql}\n",
        "    database: {mount: /srv/data}\n",
        "ha.volumes: /var/lib/mysql of mariadb is not on a replicated volume: its data would not"
        " move with the service; mount a volume at /var/lib/mysql",
    ),
    InvalidCase(
        "wrong_order",
        ADDRESS_LINE,
        "  address: control\n  services: [opennebula, mariadb] #!\n",
        "ha.services: OpenNebula would start before its database;"
        " write services: [mariadb, opennebula]",
    ),
    InvalidCase(
        "database_left_behind",
        ADDRESS_LINE,
        "  address: control\n  services: [opennebula] #!\n",
        "ha.services: OpenNebula would move away from its database;"
        " write services: [mariadb, opennebula]",
    ),
    InvalidCase(
        "no_mariadb",
        "install:\n",
        "opennebula: {database: sqlite}\ninstall:\n",
        "ha.services: OpenNebula uses sqlite, so MariaDB is not installed;"
        " remove mariadb, or write opennebula: {database: mariadb}",
    ),
    InvalidCase(
        "heartbeat_on_el",
        "  release: debian-12\nha:\n",
        "  release: almalinux-9\nha:\n  engine: heartbeat #!\n",
        "ha.engine: control1 runs AlmaLinux 9, for which Heartbeat is not packaged;"
        " use pacemaker, or remove this setting",
    ),
    InvalidCase(
        "two_families",
        "    serial: SN2\n",
        "    serial: SN2\n    release: almalinux-9\n",
        "ha: control1 runs Debian 12, control2 AlmaLinux 9: a service cannot move between them;"
        " give both the same release",
    ),
    InvalidCase(
        "without_fencing",
        "    fence: [{agent: fence_ipmilan, options: {ip: 10.20.0.112}}]\n",
        "",
        "ha: nothing can switch control2 off: both nodes could write at once;"
        " add fence: to the node, such as [{agent: fence_ipmilan, options: {ip: …}}]",
    ),
    *(
        InvalidCase(
            f"{agent}_leaves_it_running",
            "    fence: [{agent: fence_ipmilan, options: {ip: 10.20.0.112}}]\n",
            "    fence:\n      - {agent: fence_ipmilan, options: {ip: 10.20.0.112}}\n"
            f"      - agent: {agent} #!\n",
            f"nodes.control2.fence[1].agent: {agent} leaves control2 running (it {effect}): both"
            " nodes of the HA pair would write to their own disks; use an agent that cuts the"
            " power: one for the BMC, such as fence_ipmilan or fence_redfish, or one"
            " for the PDU",
        )
        for agent, effect in (
            ("fence_scsi", "takes its right to write to shared disks"),
            ("fence_mpath", "takes its right to write to shared disks"),
            ("fence_brocade", "closes its port of a switch"),
            ("fence_kdump", "waits until it writes a crash dump"),
        )
    ),
    InvalidCase(
        "galera",
        "install:\n",
        "mariadb: {mode: galera, arbitrator: node1}\ninstall:\n",
        "ha: a Galera cluster has its own copies on all nodes: an HA pair moves one server;"
        " write mariadb: {mode: single}, or remove this section",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_ha_setting_is_reported_with_its_line(case: InvalidCase, tmp_path: Path) -> None:
    """Each case edits a valid site. If it marks a line with ``#!``, the error must be there."""
    text, line = alter_site_text(case.old, case.new, SITE)
    problems = problems_of(tmp_path, text)
    messages = [problem.partition(": ")[2] for problem in problems]
    assert case.message in messages
    if line:
        assert f"{line}: {case.message}" in problems


def test_valid_ha_pair_gets_no_notes(tmp_path: Path) -> None:
    assert [note for note in notes_of(tmp_path, SITE) if "ha" in note.partition(": ")[2][:3]] == []


def test_unsuitable_fence_agent_in_shared_hardware_is_reported_once(tmp_path: Path) -> None:
    text = re.sub(r"    fence: .*\n", "", SITE)
    text = text.replace("    nics:", "    fence: [{agent: fence_scsi}]\n    nics:", 1)
    (scsi_problem,) = [
        problem for problem in problems_of(tmp_path, text) if "fence_scsi" in problem
    ]
    assert "hardware.box.fence[0].agent: fence_scsi leaves control1 running" in scsi_problem


def test_hypervisor_outside_the_pair_may_use_scsi_fencing(tmp_path: Path) -> None:
    """The site must load without raising; its notes do not matter."""
    text = SITE + "    fence: [{agent: fence_scsi}]\n"
    notes_of(tmp_path, text)


def test_ha_pair_with_single_link_gets_a_note(tmp_path: Path) -> None:
    text = SITE.replace("  links: [replica, service]\n", "")
    assert any("watch each other over one network" in note for note in notes_of(tmp_path, text))


def test_site_without_ha_pair_gets_no_ha_notes(tmp_path: Path) -> None:
    assert not any(": ha" in note for note in notes_of(tmp_path, BASE))


@pytest.mark.parametrize(
    ("mount", "covers_datastores"),
    [("/var/lib/one", True), ("/var/lib/one/datastores", True), ("/var/lib/one/b2ct", False),
     ("/var/lib/one/datastores/1", False)],
)  # fmt: skip
def test_frontend_datastores_outside_replicated_volume_are_a_fault(
    tmp_path, mount, covers_datastores
):
    """The HA pair's DRBD volume, mounted at ``mount``, must contain all datastores.

    Otherwise `b2ct check` reports a ``Fault``. That does not stop the site from loading, so a
    deployed site can still be backed up and repaired.
    """
    (tmp_path / "site.yml").write_text(REPLICATED_SITE.replace("/var/lib/one}", f"{mount}}}"))
    volume_notes = [
        note for note in read_site(tmp_path / "site.yml").notes if "ha.volumes" in note.message
    ]
    assert [type(note) for note in volume_notes] == ([] if covers_datastores else [Fault])
    assert all(
        "'system'" in note.message and "not replicated" in note.message for note in volume_notes
    )


def test_unreplicated_builtin_datastore_that_may_be_unused_is_a_note(tmp_path):
    """The example site without its replicated /var/lib/one gets a ``Note``, not a ``Fault``.

    Only OpenNebula's built-in datastores lie there, and the site may not use them.
    """
    example = Path(__file__).parents[4] / "inventories/example/site.yml"
    text = example.read_text().replace("    images: {mount: /var/lib/one}\n", "")
    (tmp_path / "site.yml").write_text(text)
    site_notes = read_site(tmp_path / "site.yml").notes
    assert [type(note) for note in site_notes if "are not replicated" in note.message] == [Note]
