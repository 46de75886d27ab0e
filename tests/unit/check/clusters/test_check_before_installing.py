"""`b2ct check` on GFS2 member limits, routes to iSCSI portals, and fence agent options."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import Fault
from b2ct.inventory.roles.fence import fence_passwords
from b2ct.load import load_site, read_site
from b2ct.model.nodes.bmc import resolved_bmc
from tests.support.clusters import fencing
from tests.support.sites.san_cluster import FENCE_AGENT, VALID_SAN_SITE
from tests.support.sites.site_texts import alter_site_text

STORAGE_NETWORK = "  storage: {purpose: private, ipv4: {subnet: 10.40.0.0/24}}\n"
NODE_ON_STORAGE = (
    "    attach: {storage: {device: eno2}}\n    nics: [eno1, eno2, ens1f0, ens1f1]\n"
    "    addresses: {service: 10.20.0.21, storage: 10.40.0.21}\n"
)


def findings(folder: Path, text: str, keyword: str) -> list[tuple[str, str]]:
    """Load a site; return ("problem" or "note", text) of each finding that has ``keyword``."""
    (folder / "site.yml").write_text(text)
    return [
        ("problem" if isinstance(note, Fault) else "note", f"{note.message}; {note.hint}")
        for note in read_site(folder).notes
        if keyword in note.message
    ]


def site_with_members(count: int) -> str:
    """Return the text of a GFS2 site with ``count`` cluster members."""
    return VALID_SAN_SITE + "".join(
        f"  more{index}: {{roles: [hypervisor], hardware: box, serial: M{index},"
        f" nics: [eno1, ens1f0, ens1f1], addresses: {{service: 10.20.0.{100 + index}}}}}\n"
        for index in range(count - 2)
    )


@pytest.mark.parametrize(
    ("count", "kinds"), [(16, []), (17, ["note"]), (128, ["note"]), (129, ["problem"])]
)
def test_gfs2_gets_note_above_16_members_and_problem_above_128(tmp_path, count, kinds):
    assert [kind for kind, _ in findings(tmp_path, site_with_members(count), "share GFS2")] == kinds


def test_lvm_driver_gets_no_note_about_member_count(tmp_path):
    """With GFS2, the same 17 members would get a note."""
    lvm = "san:\n  driver: lvm\n  volume_group: vg-one-0\n"
    text = site_with_members(17).replace("san:\n", lvm).replace("qcow2", "fs_lvm_ssh")
    assert findings(tmp_path, text, "share GFS2") == []


def iscsi_site(portals: str, storage: str = STORAGE_NETWORK) -> str:
    """Return an iSCSI site in which node1 is on the network ``storage``, and node2 is not."""
    section = f"iscsi\n  iscsi: {{portals: [{portals}], targets: ['iqn.2003-01.org.example:a']}}\n"
    text, _ = alter_site_text("attached\n", section, VALID_SAN_SITE)
    text, _ = alter_site_text("install:\n", f"{storage}install:\n", text)
    return alter_site_text("    addresses: {service: 10.20.0.21}\n", NODE_ON_STORAGE, text)[0]


def test_member_without_route_to_iscsi_portal_is_a_problem(tmp_path):
    assert findings(tmp_path, iscsi_site("10.20.0.9, '10.40.0.1:3260'"), "leads to") == [
        (
            "problem",
            "nodes.node2: node2 has no address or route that leads to the iSCSI portal"
            " 10.40.0.1:3260; attach it to 'storage', which has no gateway, and give it an address"
            " there",
        )
    ]


@pytest.mark.parametrize(
    "text",
    [
        iscsi_site("10.40.0.1, 10.40.0.2").replace(", storage: 10.40.0.21", ""),
        iscsi_site("10.30.0.1, 10.30.0.2"),
        iscsi_site("10.20.0.9, '[2001:db8::1]'"),
    ],
    ids=["attached without an address", "a network of VMs", "no IPv6"],
)
def test_portal_that_no_member_reaches_is_reported_for_each_member(tmp_path, text):
    assert [kind for kind, _ in findings(tmp_path, text, "leads to")] == ["problem"] * 2


@pytest.mark.parametrize(
    "text",
    [
        iscsi_site("192.0.2.8, 192.0.2.9"),
        iscsi_site("a.example.org, b.example.org"),
        iscsi_site(
            "10.40.0.1, 10.40.0.2", STORAGE_NETWORK.replace("/24", "/24, gateway: 10.40.0.254")
        ),
        iscsi_site("10.40.0.1, 10.40.0.2").replace(
            "10.20.0.1\n", "10.20.0.1\n      routes: [{to: 10.40.0.0/16, via: 10.20.0.2}]\n"
        ),
    ],
    ids=["default route", "names", "network with a gateway", "static route"],
)
def test_iscsi_portals_reachable_through_a_router_are_accepted(tmp_path, text):
    assert findings(tmp_path, text, "leads to") == []


def site_with_fence(agent: str, options: str) -> str:
    """Return the text of a SAN site whose nodes use ``fence_AGENT`` with these options."""
    return alter_site_text(
        FENCE_AGENT, f"agent: fence_{agent}, options: {{{options}}}", VALID_SAN_SITE
    )[0]


IP_OPTION = "ip: 'bmc-{node}'"


@pytest.mark.parametrize(
    ("agent", "options", "kind", "expected"),
    [
        ("ipmilan", f"{IP_OPTION}, user: b2ct", "problem", "did you mean 'username'?"),
        ("redfish", f"{IP_OPTION}, usrname: b2ct", "problem", "did you mean 'username'?"),
        ("apc_snmp", "host: pdu, plug: '{node}'", "problem", "did you mean 'ip'?"),
        ("redfish", IP_OPTION, "problem", "needs a user name"),
        ("ipmilan", "ip: 'https://bmc-{node}'", "problem", "not a URL"),
        ("ipmilan", "ip: 'bmc-{node}:623'", "problem", "a port belongs in ipport"),
        ("ipmilan", "ip: 'bmc-{node}/24'", "problem", "write only the host"),
        ("ipmilan", "ip: ''", "problem", "neither an address nor a host name"),
        ("ipmilan", "ip: '{node}.0.300'", "problem", "neither an address nor a host name"),
        ("ipmilan", "ip: '{node}-{nod}'", "problem", "only {node} is replaced"),
        ("ipmilan", f"{IP_OPTION}, ipport: 70000", "problem", "is not a port"),
        ("ipmilan", f"{IP_OPTION}, power_timeout: soon", "problem", "is not a number"),
        ("ipmilan", f"{IP_OPTION}, lanplu: true", "note", "did you mean 'lanplus'?"),
        ("ipmilan", f"{IP_OPTION}, username: a, user: b", "note", "no such option"),
        ("ipmilan", f"{IP_OPTION}, of_next_year: 1", "note", "see fence_ipmilan -o metadata"),
        ("ipmi", IP_OPTION, "note", "did you mean 'fence_ipmilan'?"),
        ("of_our_own", "whatever: '{node}'", "note", "cannot check its options"),
    ],
)
def test_wrong_fence_agent_or_option_is_reported_with_a_hint(
    tmp_path, agent, options, kind, expected
):
    ((actual_kind, text),) = findings(tmp_path, site_with_fence(agent, options), "fence[0]")
    assert actual_kind == kind
    assert expected in text


@pytest.mark.parametrize(
    ("agent", "options", "expected"),
    [
        ("ipmilan", f"{IP_OPTION}, hexadecimal_kg: 0a1b", "a secret does not belong"),
        ("apc_snmp", "ip: pdu, snmp_priv_passwd: word", "a secret does not belong"),
        ("of_our_own", r'username: "a\nb"', "a line break"),
        ("drac", f"{IP_OPTION}, username: a", "has no package with fence_drac"),
    ],
)
def test_secret_line_break_and_unpackaged_agent_are_refused(tmp_path, agent, options, expected):
    text = site_with_fence(agent, options).replace("[hypervisor]", "[control, hypervisor]", 1)
    (tmp_path / "site.yml").write_text(text)
    result = CliRunner().invoke(main, ["check", str(tmp_path)])
    assert result.exit_code != 0
    assert expected in result.stderr


def test_unknown_section_does_not_hide_wrong_fence_option(tmp_path):
    """One run of `b2ct check` reports both the schema error and the misspelt option."""
    text = site_with_fence("ipmilan", f"{IP_OPTION}, user: b2ct") + "no_such_section: {}\n"
    (tmp_path / "site.yml").write_text(text)
    errors = CliRunner().invoke(main, ["check", str(tmp_path)]).stderr
    assert "no_such_section" in errors
    assert "did you mean 'username'?" in errors


@pytest.mark.parametrize(
    ("agent", "options"),
    [
        ("apc", "ipaddr: pdu, login: b2ct, port: '{node}', secure: true"),
        ("ipmilan", f"{IP_OPTION}, inet4_only: true, ipmitool_timeout: 5, pcmk_delay_max: 9"),
        ("rsa", f"{IP_OPTION}, username: b2ct"),
    ],
    ids=["old names", "options of old and new releases and of Pacemaker", "a rare agent"],
)
def test_valid_fence_options_are_not_reported(tmp_path, agent, options):
    assert findings(tmp_path, site_with_fence(agent, options), "fence[0]") == []


def test_fence_option_login_requires_a_password_like_username(tmp_path):
    """``login`` is the old name of ``username``, so the vault must have a fence password."""
    (tmp_path / "site.yml").write_text(site_with_fence("ipmilan", f"{IP_OPTION}, login: b2ct"))
    nodes = load_site(tmp_path).resolved
    assert "node1" in fence_passwords(nodes.values()).keys
    assert resolved_bmc("node1", None, nodes["node1"].fence).user == "b2ct"
    devices = {"a": [fencing.device("a", 1, "fence_apc", login="b2ct")]}
    assert fencing.fencing(devices, passwords={"a": "x"})["secrets"] != {}
