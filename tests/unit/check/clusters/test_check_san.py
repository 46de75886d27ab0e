"""Checks of fencing, cluster and SAN: each error is reported with its line, cause and remedy."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.san_cluster import FENCE, FENCE_AGENT, SAN, VALID_SAN_SITE
from tests.support.sites.site_texts import InvalidCase, alter_site_text, notes_of, problems_of

ERROR_CASES = [
    *(
        InvalidCase(
            f"install_disk_is_a_lun_{by_id[:3]}",
            "    serial: SN0003\n",
            f"    serial: SN0003\n    disk:\n      by_id: {by_id} #!\n",
            f"nodes.node2.disk.by_id: '{by_id}' is san.luns.disk1, which several nodes use;"
            " name a disk of this node alone",
        )
        for by_id in (
            "wwn-0x600508b400105e210000900000490000",
            "scsi-3600508b400105e210000900000490000",
        )
    ),
    InvalidCase(
        "agent_misspelt",
        "agent: fence_ipmilan,",
        "agent: fence_impilan, #!\n     ",
        "hardware.box.fence[0].agent: unknown fence agent 'fence_impilan';"
        " did you mean 'fence_ipmilan'?",
    ),
    InvalidCase(
        "agent_is_no_agent",
        "agent: fence_ipmilan,",
        "agent: ipmi, #!\n     ",
        "hardware.box.fence[0].agent: 'ipmi' is not valid; write the name of a fence agent's"
        " program, such as fence_ipmilan",
    ),
    InvalidCase(
        "secret_in_the_open",
        "{ip: 'bmc-{node}.example.org'}",
        "{ip: 'bmc-{node}',\n        password: hush} #!\n      ",
        "hardware.box.fence[0].options.password: a secret does not belong in site.yml; put it"
        " into vault.yml as vault_fence_passwords: {NODE: …} and remove it here",
    ),
    InvalidCase(
        "option_of_b2ct",
        "{ip: 'bmc-{node}.example.org'}",
        "{ip: 'bmc-{node}',\n        pcmk_host_list: node1} #!\n      ",
        "hardware.box.fence[0].options.pcmk_host_list: b2ct itself sets pcmk_host_list; remove it",
    ),
    InvalidCase(
        "board_without_address",
        "options: {ip: 'bmc-{node}.example.org'}",
        "\n       options: {username: b2ct} #!\n      ",
        "hardware.box.fence[0].options: fence_ipmilan needs the address of the BMC;"
        " add ip: ADDRESS",
    ),
    InvalidCase(
        "board_of_two",
        "    serial: SN0003\n",
        "    serial: SN0003\n"
        "    fence: [{agent: fence_ipmilan, options: {ip: bmc-node1.example.org}}] #!\n",
        "nodes.node2.fence[0].options: bmc-node1.example.org would switch off node1 as well as"
        " node2; write each node's own BMC, or {node} in its name",
    ),
    InvalidCase(
        "board_is_the_node",
        "    serial: SN0003\n",
        "    serial: SN0003\n    fence: [{agent: fence_redfish, options: {ip: 10.20.0.22}}] #!\n",
        "nodes.node2.fence[0].options: 10.20.0.22 is an address of node2 itself, which does not"
        " answer when it must be switched off; write the address of its BMC",
    ),
    InvalidCase(
        "nothing_before",
        FENCE_AGENT,
        FENCE_AGENT + ",\n       with_previous: true #!\n      ",
        "hardware.box.fence[0].with_previous: this is the first entry, with none before it;"
        " remove it",
    ),
    InvalidCase(
        "name_too_long",
        "  name: unit\nsan",
        "  name: the-whole-institute #!\nsan",
        "cluster.name: 'the-whole-institute' is not valid; write lowercase letters, digits and -,"
        " 15 characters at most, a letter first",
    ),
    InvalidCase(
        "member_unknown",
        "  name: unit\nsan",
        "  name: unit\n  nodes:\n    - node1\n    - node2\n    - nodde2 #!\nsan",
        "cluster.nodes[2]: unknown node 'nodde2'; did you mean 'node2'?",
    ),
    InvalidCase(
        "member_no_hypervisor",
        "  name: unit\nsan",
        "  name: unit\n  nodes:\n    - node1\n    - node2\n    - control1 #!\nsan",
        "cluster.nodes[2]: 'control1' is not a hypervisor; name hypervisors only, or add the role"
        " to the node",
    ),
    InvalidCase(
        "member_twice",
        "  name: unit\nsan",
        "  name: unit\n  nodes:\n    - node1\n    - node2\n    - node2 #!\nsan",
        "cluster.nodes[2]: 'node2' is named twice; remove one",
    ),
    InvalidCase(
        "cluster_of_one",
        "  name: unit\nsan",
        "  name: unit\n  nodes: [node1] #!\nsan",
        "cluster.nodes: a cluster needs at least two hypervisors, not 1; name at least two"
        " hypervisors, or remove the section",
    ),
    InvalidCase(
        "two_systems",
        "    serial: SN0003\n",
        "    serial: SN0003\n    release: debian-12\n",
        "cluster: the members must run one family of systems: node1 has el9, node2 has debian12;"
        " in cluster.nodes name members of one family only",
    ),
    InvalidCase(
        "link_unknown",
        "  name: unit\nsan",
        "  name: unit\n  links: [service, privat] #!\nsan",
        "cluster.links[1]: unknown network 'privat'; did you mean 'private'?",
    ),
    InvalidCase(
        "link_without_address",
        "  name: unit\nsan",
        "  name: unit\n  links: [service, private] #!\nsan",
        "cluster.links[1]: node1 and node2 have no fixed address on 'private'; write one under"
        " addresses.private of each member, or name another network",
    ),
    InvalidCase(
        "no_fencing",
        "    serial: SN0003\n",
        "    serial: SN0003\n    fence: []\n    #\n",
        "",
    ),
    InvalidCase(
        "same_disk",
        '"3600508b400105e2100009000004a0000"}',
        '"3600508b400105e210000900000490000"} #!',
        "san.luns.disk2.wwid: is the same disk as 'disk1'; write the WWID of another disk, or"
        " remove one",
    ),
    InvalidCase(
        "wwid_from_by_id",
        '"3600508b400105e2100009000004a0000"}',
        '"wwn-0x600508B400105E2100009000004A0000"} #!',
        "san.luns.disk2.wwid: 'wwn-0x600508B400105E2100009000004A0000' is not a WWID; write"
        " '3600508b400105e2100009000004a0000'",
    ),
    InvalidCase(
        "wwid_is_a_kernel_name",
        '"3600508b400105e2100009000004a0000"}',
        "sdb} #!",
        "san.luns.disk2.wwid: 'sdb' changes between boots; write the WWID, as 'multipath -ll' or"
        " /usr/lib/udev/scsi_id -g -u DEVICE prints it",
    ),
    InvalidCase(
        "consent_without_content",
        "  luns:\n",
        "  erase: [disk1] #!\n  luns:\n",
        "san.erase: consent names what is lost, not only the disk; remove this setting. "
        "Where a disk"
        " still holds something, b2ct deploy --stage storage refuses, and says what to write here",
    ),
    InvalidCase(
        "consent_for_nothing",
        "  luns:\n",
        "  erase: {disc1: ext4 a4e1} #!\n  luns:\n",
        "san.erase.disc1: unknown disk 'disc1'; did you mean 'disk1'?",
    ),
    InvalidCase(
        "iscsi_without_login",
        "  transport: attached",
        "  transport: iscsi #!",
        "san.transport: the address and name of the iSCSI target are missing; add iscsi: with"
        " portals and targets",
    ),
    InvalidCase(
        "login_without_iscsi",
        "  transport: attached\n",
        "  transport: fc\n"
        "  iscsi: {portals: [10.40.0.1], targets: ['iqn.2003-01.org.example:a']} #!\n",
        "san.iscsi: the transport is fc; remove it, or write transport: iscsi",
    ),
    InvalidCase(
        "one_initiator_for_all",
        "  transport: attached\n",
        "  transport: iscsi\n  iscsi:\n    portals: [10.40.0.1, 10.41.0.1]\n"
        "    targets: ['iqn.2003-01.org.example:a']\n"
        "    initiator: 'iqn.2003-01.org.example:all' #!\n",
        "san.iscsi.initiator: all nodes would have the same name, and the target would close the"
        " session of one when another one logs in; write {node} in it, which stands for the"
        " node's name",
    ),
    InvalidCase(
        "el_10",
        "  transport: attached\n",
        "  transport: attached\n  driver: gfs2 #!\n",
        "san.driver: node1 has AlmaLinux 10, which ships no GFS2; use lvm: OpenNebula's LVM drivers"
        " on the same disks (docs/core/set-up-the-san.md)",
    ),
    InvalidCase(
        "group_of_the_system",
        "  transport: attached\n",
        "  transport: attached\n  volume_group: b2ct #!\n",
        "san.volume_group: 'b2ct' is the volume group of the installed systems; write another"
        " name, such as vg-san",
    ),
    InvalidCase(
        "group_of_no_datastore",
        "  transport: attached\n",
        "  transport: attached\n  driver: lvm\n  volume_group: vg-san #!\n",
        "san.volume_group: OpenNebula's LVM drivers look for vg-one-<number of the datastore>;"
        " write vg-one-0 to put OpenNebula's built-in system datastore on the SAN"
        " (docs/core/set-up-the-san.md)",
    ),
    InvalidCase(
        "file_system_without_gfs2",
        "  transport: attached\n",
        "  transport: attached\n  driver: lvm\n  volume_group: vg-one-100\n"
        "  filesystem: {name: one} #!\n",
        "san.filesystem: the driver lvm has no shared file system; remove it, or write"
        " driver: gfs2",
    ),
    InvalidCase(
        "small_journals",
        "  luns:\n",
        "  filesystem: {journal_size: 16MiB} #!\n  luns:\n",
        "san.filesystem.journal_size: gfs2_jadd, which adds journals for new members, cannot create"
        " one of 16 MiB; write 32MiB to 1GiB; 128MiB is usual",
    ),
    InvalidCase(
        "too_few_journals",
        "  luns:\n",
        "  filesystem: {journals: 1} #!\n  luns:\n",
        "san.filesystem.journals: 1 journal for 2 members: a node without one cannot mount; write"
        " at least 2; 3 leave room for one more node",
    ),
    InvalidCase(
        "own_volume_in_the_place",
        "  luns:\n",
        "  filesystem: {mount: /var/lib/one} #!\n  luns:\n",
        "san.filesystem.mount: node1 and node2 have another volume at /var/lib/one; choose another"
        " place, or remove that volume",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_san_setting_is_reported_with_its_line(case: InvalidCase, tmp_path: Path) -> None:
    """Each case edits a valid SAN site, and must cause exactly its error.

    The error is on the line marked ``#!``, or else on ``cluster:``. The case no_fencing instead
    removes all fence devices, and expects one error for each member.
    """
    text = VALID_SAN_SITE
    if case.name == "el_10":
        text = text.replace("release: almalinux-9", "release: almalinux-10")
    if case.name == "no_fencing":
        text = text.replace(FENCE, "")
        lines = text.splitlines()
        assert problems_of(tmp_path, text) == [
            f"{lines.index(f'  {name}:') + 1}: nodes.{name}: no fencing: the members of the cluster"
            f" cannot switch {name} off, so its data would stay locked, or two nodes would write"
            " to it; add fence: with its BMC (docs/core/set-up-the-san.md), or"
            " remove the section cluster"
            for name in ("node1", "node2")
        ]
        return
    text, line = alter_site_text(case.old, case.new, text)
    line = line or text.splitlines().index("cluster:") + 1
    assert problems_of(tmp_path, text) == [f"{line}: {case.message}"]


def test_three_independent_errors_are_all_reported_in_one_run(tmp_path: Path) -> None:
    text = VALID_SAN_SITE.replace("  name: unit\nsan", "  name: unit\n  links: [servise]\nsan")
    text = text.replace(
        "  luns:\n", "  erase: {disk3: ext4 a4e1}\n  filesystem: {journals: 1}\n  luns:\n"
    )
    assert len(problems_of(tmp_path, text)) == 3


def test_fewer_iscsi_logins_than_paths_is_reported_for_each_lun(tmp_path: Path) -> None:
    text = VALID_SAN_SITE.replace(
        "  transport: attached\n",
        "  transport: iscsi\n"
        "  iscsi: {portals: [10.40.0.1], targets: ['iqn.2003-01.org.example:a']}\n",
    )
    line = text.splitlines().index(next(row for row in text.splitlines() if "disk1:" in row)) + 1
    assert problems_of(tmp_path, text) == [
        f"{line_number}: san.luns.{name}.paths: 1 login cannot provide 2 paths; name another"
        " portal in san.iscsi, or write fewer paths"
        for line_number, name in ((line, "disk1"), (line + 1, "disk2"))
    ]


def test_valid_san_site_gets_no_notes(tmp_path: Path) -> None:
    assert notes_of(tmp_path, VALID_SAN_SITE) == []


@pytest.mark.parametrize(
    ("old", "new", "expected_note"),
    [
        (
            '00490000"}',
            '00490000", paths: 1}',
            "san.luns.disk1.paths: there is only one path: when a cable or a controller fails,"
            " all nodes stop; connect a second path, and write paths: 2",
        ),
        (
            "    serial: SN0003\n",
            "    serial: SN0003\n    release: almalinux-8\n",
            "cluster: different releases are supported only during an upgrade: node1 has el9,"
            " node2 has el8; install the same release on all members",
        ),
        (
            "system: {tm_mad: qcow2}",
            "system: {tm_mad: dummy}\n    default: {tm_mad: dummy}",
            "san.driver: no OpenNebula datastore has the transfer driver shared or qcow2, so its"
            " VMs do not use the SAN; add one under opennebula.datastores"
            " (docs/core/set-up-the-san.md)",
        ),
        (
            SAN,
            "",
            "cluster: the site has no section san, so the cluster shares no storage; add"
            " the section san, or remove this one",
        ),
    ],
)
def test_risky_san_setup_gets_a_note(
    old: str, new: str, expected_note: str, tmp_path: Path
) -> None:
    text = alter_site_text(old, new, VALID_SAN_SITE)[0].replace(
        "transport: attached", "transport: fc"
    )
    if "almalinux-8" in new:
        text = text.replace("opennebula:\n", "opennebula:\n  version: '6.10'\n")
    site_notes = notes_of(tmp_path, text)
    assert expected_note in [note.partition(" note: ")[2] for note in site_notes]


def test_unused_second_network_is_suggested_as_cluster_link(tmp_path: Path) -> None:
    text = VALID_SAN_SITE.replace(
        "{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}"
    ).replace("{service: 10.20.0.22}", "{service: 10.20.0.22, private: 10.30.0.22}")
    assert notes_of(tmp_path, text) == [], "with GFS2, a second link would select SCTP"
    without_san = text[: text.index("san:\n")] + text[text.index("hardware:\n") :]
    (note,) = [note for note in notes_of(tmp_path, without_san) if "linked" in note]
    assert note.partition(" note: ")[2] == (
        "cluster: the members are linked over one network only, and all of them also have an"
        " address on 'private'; write links: [service, private]"
    )


def test_members_links_and_journals_default_from_the_site(tmp_path: Path) -> None:
    """The defaults are all hypervisors, the service network, and one spare GFS2 journal."""
    (tmp_path / "site.yml").write_text(VALID_SAN_SITE)
    site = load_site(tmp_path)
    assert site.cluster_nodes == ("node1", "node2")
    assert site.cluster_links == ("service",)
    assert site.journals == 3


def test_fence_devices_of_a_node_become_numbered_fencing_levels(tmp_path: Path) -> None:
    """``with_previous`` puts the second PDU on the same level as the first."""
    text = VALID_SAN_SITE.replace(
        "    serial: SN0003\n",
        "    serial: SN0003\n"
        "    fence:\n"
        "      - {agent: fence_ipmilan, options: {ip: 'bmc-{node}', lanplus: true}}\n"
        "      - {agent: fence_apc, options: {ip: pdu1, port: 7}}\n"
        "      - {agent: fence_apc, options: {ip: pdu2, port: 7}, with_previous: true}\n",
    )
    (tmp_path / "site.yml").write_text(text)
    hosts = inventory(load_site(tmp_path)).host_variables
    bmc, first_pdu, second_pdu = hosts["node2"]["b2ct_fence"]
    assert bmc == {
        "name": "fence-node2-1",
        "agent": "fence_ipmilan",
        "level": 1,
        "plug": "node2",
        "options": {"ip": "bmc-node2", "lanplus": "1"},
    }
    assert (first_pdu["level"], second_pdu["level"]) == (2, 2)
    assert first_pdu["plug"] == "7"
    assert first_pdu["options"] == {"ip": "pdu1"}
    # A node without fence devices of its own inherits those of its hardware.
    assert hosts["node1"]["b2ct_fence"][0]["options"]["ip"] == "bmc-node1.example.org"
