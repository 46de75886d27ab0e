"""The SAN and HA roles refuse the variables that `b2ct check` would refuse, and no others."""

from __future__ import annotations

import copy
import functools
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from textwrap import indent

import pytest
import yaml
from ansible.parsing.vault import VaultLib, VaultSecret

from b2ct.errors import Fault, ProblemsError
from b2ct.inventory import Secret, inventory
from b2ct.lab.site import lab_site
from b2ct.load import read_site
from b2ct.shared.rules.roles import ROLES, wrong_variables
from tests.support.ansible.inventory import ansible
from tests.support.ansible.plain import CHECK_VARIABLES, ROOT, WITHOUT_B2CT, example, specification
from tests.support.sites.ha import SITE as HA_SITE
from tests.support.sites.san_cluster import VALID_SAN_SITE
from tests.support.sites.site_texts import alter_site_text

PASSWORD = "hunter2hunter2"
WWID = "3600508b400105e210000900000490000"
SBD_WWID = "3600508b400105e2100009000004b0000"
TARGET = "iqn.2003-01.org.example:one"
ISCSI = f"transport: iscsi\n  iscsi: {{portals: [10.20.0.8, 10.20.0.9], targets: ['{TARGET}']}}"
ISCSI_SITE = VALID_SAN_SITE.replace("transport: attached", ISCSI)
SBD_SITE = VALID_SAN_SITE.replace(
    "  name: unit\nsan:", f"  name: unit\n  sbd: {{disks: {{sbd1: {{wwid: '{SBD_WWID}'}}}}}}\nsan:"
).replace("example.org'}}]", "example.org'}}, {agent: fence_sbd}]")
SITE_FILES = sorted(
    file
    for pattern in (
        "inventories/*",
        "extensions/molecule/*/inventory",
        "tests/*/sites/*",
        "tests/releases/*/sites/*",
    )
    for file in ROOT.glob(f"{pattern}/site.yml")
    if re.search(r"(?m)^(ha|san|cluster):|\bfence:", file.read_text())
)


@dataclass
class FakeHost:
    name: str
    variables_by_host: dict[str, dict]
    has_site_file: bool = False
    inventory: dict[str, str] = field(init=False)

    def __post_init__(self) -> None:
        self.inventory = dict.fromkeys(self.variables_by_host, "")

    def variable(self, name: str, host: str = "") -> object:
        return (defaults() | self.variables_by_host[host or self.name])[name]


@functools.cache
def defaults() -> dict:
    files = (ROOT / "roles" / role / "defaults/main.yml" for role in ROLES)
    return {name: one for file in files for name, one in yaml.safe_load(file.read_text()).items()}


def refusals(variables_by_host: dict[str, dict]) -> list[str]:
    """Return what the roles refuse on the hosts that have one of their variables."""
    lines = [
        line
        for host, variables in variables_by_host.items()
        for role, (forms, _) in ROLES.items()
        if variables.keys() & forms.keys()
        for line in wrong_variables(role, FakeHost(host, variables_by_host))
    ]
    return list(dict.fromkeys(lines))


def derived_variables(file: Path) -> dict[str, dict]:
    """Return by host what the inventory derives, with the passwords that the vault must have."""

    def password(secret: Secret) -> object:
        return dict.fromkeys(secret.keys, PASSWORD) if secret.optional else PASSWORD

    return {
        host: json.loads(
            json.dumps(
                {name: variables[name] for name in variables.keys() & defaults().keys()},
                default=password,
            )
        )
        for host, variables in inventory(read_site(file).site).host_variables.items()
    }


def site_file(folder: Path, text: str) -> Path:
    (folder / "site.yml").write_text(text)
    return folder / "site.yml"


def with_value(variables_by_host: dict[str, dict], path: str, value: object) -> dict[str, dict]:
    """Set a value, such as ``san_luns.disk1.paths``, on each host that has the variable's role."""
    changed = copy.deepcopy(variables_by_host)
    steps = [int(step) if step.isdigit() else step for step in path.split(".")]
    (forms,) = (forms for forms, _ in ROLES.values() if steps[0] in forms)
    for variables in changed.values():
        if variables.keys() & forms.keys():
            functools.reduce(lambda outer, step: outer[step], steps[:-1], variables)[steps[-1]] = (
                value
            )
    return changed


@pytest.mark.parametrize("role", ROLES)
def test_each_variable_has_a_form_with_the_choices_of_the_specification(role: str) -> None:
    forms, _ = ROLES[role]
    options = specification(role)["options"]
    assert forms.keys() == options.keys()
    for name, option in options.items():
        for choice in option.get("choices", ()):
            assert forms[name](choice) == choice


@pytest.mark.parametrize("file", SITE_FILES, ids=lambda file: str(file.parent.relative_to(ROOT)))
def test_variables_of_each_site_pass_also_with_its_overrides(file: Path) -> None:
    """A scenario's group_vars may override what the site says, and is then still a site."""
    variables_by_host = derived_variables(file)
    assert any(variables_by_host.values())
    assert refusals(variables_by_host) == []
    for host, variables in variables_by_host.items():
        roles = [role for role, (forms, _) in ROLES.items() if variables.keys() & forms.keys()]
        for override in (
            *file.parent.glob("group_vars/*.yml"),
            *file.parent.glob("host_vars/*.yml"),
        ):
            if "vault" not in override.name:
                variables.update(yaml.load(override.read_text(), yaml.CBaseLoader) or {})
        for role in roles:
            assert wrong_variables(role, FakeHost(host, variables_by_host, True)) == []


@pytest.mark.parametrize("name", ["example", "reference"])
def test_variables_of_a_site_pass_in_the_lab(name: str, tmp_path: Path) -> None:
    """The lab replaces the fence devices, and removes their passwords."""
    loaded = read_site(ROOT / "inventories" / name / "site.yml")
    text = lab_site(loaded, ["control1"], rehearsal=False).text
    variables_by_host = derived_variables(site_file(tmp_path, text))
    for variable in ("fence_passwords", "cluster_fence_passwords"):
        variables_by_host = with_value(variables_by_host, variable, {})
    assert refusals(variables_by_host) == []


@pytest.mark.parametrize(
    ("site", "variable", "value"),
    [
        ("extensions/molecule/pacemaker/inventory", "drbd_deadtime", 50),
        ("extensions/molecule/pacemaker/inventory", "pair_pacemaker_timeout_factor", 2),
        ("extensions/molecule/qdevice/inventory", "cluster_arbitrator_address", ""),
        ("tests/lab/sites/san3", "cluster_token", 30000),
        ("tests/lab/sites/san3", "san_journals", "4"),
    ],
)
def test_variables_that_other_tests_set_pass(site: str, variable: str, value: object) -> None:
    assert refusals(with_value(derived_variables(ROOT / site / "site.yml"), variable, value)) == []


@pytest.mark.parametrize(
    ("text", "old", "new"),
    [
        (
            HA_SITE,
            "  address: control\n",
            "  address: control\n  engine: pacemaker\n  deadtime: 5\n",
        ),
        (HA_SITE, "  address: control\n", "  address: control\n  units: [mariadb.service]\n"),
        (SBD_SITE, "sbd: {", "sbd: {watchdog_timeout: 600, "),
    ],
    ids=["shortest_deadtime", "unit_of_a_service", "longest_watchdog"],
)
def test_variables_of_a_site_at_its_limits_pass(
    text: str, old: str, new: str, tmp_path: Path
) -> None:
    text, _ = alter_site_text(old, new, text)
    lines = refusals(derived_variables(site_file(tmp_path, text)))
    assert lines == []


def in_section(section: str, setting: str) -> tuple[str, str]:
    return f"\n{section}:\n", f"\n{section}:\n  {setting}\n"


BMC = "ip: 'bmc-{node}.example.org'"
NODE1_BMC = "cluster_fencing.node1.0"
#: A valid site, an edit of it, the same edit of its variables, and what both refusals say.
SAME_MISTAKES = [
    (ISCSI_SITE, (WWID, "/dev/sdb"), "san_luns.disk1.wwid", "/dev/sdb", "changes between boots"),
    (
        ISCSI_SITE,
        (WWID, f"0x{WWID[1:]}"),
        "san_luns.disk1.wwid",
        f"0x{WWID[1:]}",
        f"write '{WWID}'",
    ),
    (ISCSI_SITE, ("4a0000", "490000"), "san_luns.disk2.wwid", WWID, "is the same disk as 'disk1'"),
    (ISCSI_SITE, ("disk1: {", "disk1: {wwn: x, "), "san_luns.disk1.wwn", "x", "wwn: unknown"),
    (
        ISCSI_SITE,
        ("disk1: {", "disk1: {paths: two, "),
        "san_luns.disk1.paths",
        "two",
        "paths: 'two'",
    ),
    (
        ISCSI_SITE,
        ("disk1: {", "disk1: {paths: 4, "),
        "san_luns.disk1.paths",
        4,
        "2 logins cannot provide 4 paths",
    ),
    (
        ISCSI_SITE,
        ("10.20.0.8", "192.0.2.300"),
        "san_portals.0",
        "192.0.2.300",
        "is neither an address nor",
    ),
    (
        ISCSI_SITE,
        ("10.20.0.8", "10.20.0.9"),
        "san_portals.0",
        "10.20.0.9",
        "'10.20.0.9' is named twice",
    ),
    (
        ISCSI_SITE,
        (TARGET, "storage one"),
        "san_targets.0",
        "storage one",
        "write a name such as iqn.",
    ),
    (
        ISCSI_SITE,
        ("iscsi: {", f"iscsi: {{initiator: '{TARGET}', "),
        "san_initiator",
        TARGET,
        "all nodes would have the same name",
    ),
    (
        ISCSI_SITE,
        ("transport: iscsi", "transport: fc"),
        "san_transport",
        "fc",
        "the transport is fc",
    ),
    (
        ISCSI_SITE,
        in_section("san", "volume_group: vg san"),
        "san_volume_group",
        "vg san",
        "write a name such as vg-san",
    ),
    (
        ISCSI_SITE,
        in_section("san", "volume_group: b2ct"),
        "san_volume_group",
        "b2ct",
        "of the installed systems",
    ),
    (ISCSI_SITE, in_section("san", "driver: lvm"), "san_driver", "lvm", "look for vg-one-"),
    (
        ISCSI_SITE,
        in_section("san", "erase: {disk9: ext4}"),
        "san_erase",
        {"disk9": "ext4"},
        "unknown disk 'disk9'",
    ),
    (
        ISCSI_SITE,
        in_section("san", "filesystem: {journals: 1}"),
        "san_journals",
        1,
        "1 journal for 2 members",
    ),
    (
        ISCSI_SITE,
        in_section("san", "filesystem: {journal_size: 8MiB}"),
        "san_journal_size",
        8 << 20,
        "cannot create one of 8 MiB",
    ),
    (
        ISCSI_SITE,
        in_section("san", "multipath: {no_path_retry: queue}"),
        "san_multipath",
        {"no_path_retry": "queue"},
        "would keep its GFS2 locks",
    ),
    (
        ISCSI_SITE,
        in_section("san", "multipath: {features: 2 a}"),
        "san_multipath",
        {"features": "2 a"},
        "it begins with 2, but 1 words",
    ),
    (
        ISCSI_SITE,
        in_section("cluster", "nodes: [node1, node1]"),
        "san_members",
        ["node1", "node1"],
        "'node1' is named twice",
    ),
    (
        ISCSI_SITE,
        in_section("cluster", "nodes: [node1]"),
        "cluster_members",
        {"node1": {"id": 1, "addresses": ["10.20.0.21"]}},
        "at least two hypervisors, not 1",
    ),
    (
        ISCSI_SITE,
        in_section("cluster", "arbitrator: node2"),
        "cluster_arbitrator_address",
        "10.20.0.22",
        "'node2' is a member of the cluster",
    ),
    (
        ISCSI_SITE,
        ("fence_ipmilan", "fence_impilan"),
        f"{NODE1_BMC}.agent",
        "fence_impilan",
        "did you mean 'fence_ipmilan'?",
    ),
    (
        ISCSI_SITE,
        (BMC, "lanplus: 1"),
        f"{NODE1_BMC}.options",
        {"lanplus": 1},
        "needs the address of the BMC",
    ),
    (
        ISCSI_SITE,
        (BMC, "ip: 10.20.0.21"),
        f"{NODE1_BMC}.options.ip",
        "10.20.0.21",
        "is an address of node1 itself",
    ),
    (
        ISCSI_SITE,
        (BMC, "ip: bmc-node2.example.org"),
        "fence_nodes.node1.0.options.ip",
        "bmc-node2.example.org",
        "as well as node2",
    ),
    (
        ISCSI_SITE,
        (BMC, f"{BMC}, action: reboot"),
        "fence_nodes.node1.0.options.action",
        "reboot",
        "b2ct itself sets action",
    ),
    (
        ISCSI_SITE,
        (BMC, f"{BMC}, delay: 5s"),
        "fence_nodes.node1.0.options.delay",
        "5s",
        "'5s' is not a number",
    ),
    (
        ISCSI_SITE,
        (BMC, f"{BMC}, plug: 'a b'"),
        f"{NODE1_BMC}.plug",
        "a b",
        "Pacemaker would split the plug",
    ),
    (
        ISCSI_SITE,
        (BMC, f"{BMC}, passwd: x"),
        f"{NODE1_BMC}.options.passwd",
        "x",
        "a secret does not belong",
    ),
    (
        ISCSI_SITE,
        ("fence_ipmilan", "fence_sbd"),
        f"{NODE1_BMC}.agent",
        "fence_sbd",
        "needs a disk that all members",
    ),
    (SBD_SITE, (SBD_WWID, WWID), "cluster_sbd_disks.sbd1.wwid", WWID, "which holds data"),
    (
        SBD_SITE,
        ("sbd1: {", f"sbd2: {{wwid: '{SBD_WWID[:-1]}1'}}, sbd1: {{"),
        "cluster_sbd_disks.sbd2",
        {"wwid": f"{SBD_WWID[:-1]}1", "paths": 2},
        "with two disks fencing stops",
    ),
    (
        SBD_SITE,
        ("sbd: {", "sbd: {msgwait: 40, "),
        "cluster_sbd_msgwait",
        40,
        "may still let it write",
    ),
    (
        SBD_SITE,
        ("sbd: {", "sbd: {fence_timeout: 60, "),
        "cluster_fence_timeout",
        60,
        "would give up after 60 s",
    ),
    (
        SBD_SITE,
        ("fence_sbd}", "fence_sbd, with_previous: true}"),
        "cluster_fencing.node1.1.level",
        1,
        "cannot be combined",
    ),
    (
        SBD_SITE,
        ("fence_sbd}", "fence_sbd, options: {method: x}}"),
        "cluster_fencing.node1.1.options.method",
        "x",
        "sets method of fence_sbd",
    ),
    (
        HA_SITE,
        in_section("ha", "nodes: [control1]"),
        "drbd_nodes",
        [{"name": "control1", "host": "control1", "address": "10.20.0.11"}],
        "an HA pair is two nodes, not 1",
    ),
    (
        HA_SITE,
        in_section("ha", "deadtime: 10"),
        "drbd_deadtime",
        10,
        "with Heartbeat 10 s is too short",
    ),
    (
        HA_SITE,
        in_section("ha", "keepalive: 10"),
        "pair_heartbeat_keepalive",
        10,
        "with a heartbeat every 10 s",
    ),
    (
        HA_SITE,
        in_section("ha", "units: [portal]"),
        "pair_heartbeat_units",
        ["portal"],
        "the full name of a systemd unit",
    ),
    (
        HA_SITE,
        in_section("ha", "services: [opennebula, mariadb]"),
        "pair_heartbeat_units",
        ["opennebula.service", "mariadb.service"],
        "would start before its database",
    ),
    (
        HA_SITE,
        ("mount: /var/lib/mysql", "mount: /srv/db"),
        "pair_heartbeat_volumes.0.mount",
        "/srv/db",
        "is not on a replicated volume",
    ),
    (
        HA_SITE,
        ("fence_ipmilan", "fence_scsi"),
        "fence_nodes.control1.0.agent",
        "fence_scsi",
        "leaves control1 running",
    ),
]


@pytest.mark.parametrize(
    ("text", "edit", "path", "value", "message"),
    SAME_MISTAKES,
    ids=[case[-1] for case in SAME_MISTAKES],
)
def test_site_and_variables_with_the_same_mistake_get_the_same_refusal(
    text: str, edit: tuple[str, str], path: str, value: object, message: str, tmp_path: Path
) -> None:
    variables_by_host = derived_variables(site_file(tmp_path, text))
    assert refusals(variables_by_host) == []
    assert message in "\n".join(refusals(with_value(variables_by_host, path, value)))
    try:
        notes = read_site(site_file(tmp_path, text.replace(*edit))).notes
        problems = [note for note in notes if isinstance(note, Fault)]
    except ProblemsError as error:
        problems = [*error.problems, *error.faults]
    assert message in "\n".join(map(str, problems))


@pytest.mark.parametrize(
    ("text", "path", "value", "message"),
    [
        (ISCSI_SITE, "san_members.1", "nod2", "has no host 'nod2'; did you mean 'node2'?"),
        (ISCSI_SITE, "san_members.1", "control1", "san_members: lacks this host, node2"),
        (ISCSI_SITE, "san_cluster", "other", "san_cluster: differs from cluster_name"),
        (ISCSI_SITE, "san_targets", [], "san_targets: is empty, but iSCSI needs it"),
        (ISCSI_SITE, "san_luns.disk1.wwid", 3600508400105210, "write the WWID in quotes"),
        (ISCSI_SITE, "cluster_members.node2.id", 21, "21 is already the id of node1"),
        (
            ISCSI_SITE,
            "cluster_members.node2.addresses.0",
            "10.20.0.21",
            "already an address of node1",
        ),
        (ISCSI_SITE, "cluster_members.node2.addresses", ["10.0.0.2", "10.1.0.2"], "has 1 of the 2"),
        (ISCSI_SITE, "cluster_fencing", {}, "cannot switch node2 off"),
        (ISCSI_SITE, "cluster_fencing.node2", [], "cluster_fencing.node2: is empty"),
        (ISCSI_SITE, f"{NODE1_BMC}.name", "fence-node2-1", "'fence-node2-1' is named twice"),
        (ISCSI_SITE, f"{NODE1_BMC}.options.login", "me", "lacks the password of node1's BMC"),
        (ISCSI_SITE, f"{NODE1_BMC}.options.ip", "bmc-{node}", "is replaced only in site.yml"),
        (
            HA_SITE,
            "fence_nodes",
            {"node1": [{"agent": "fence_xvm", "level": 1, "options": {}}]},
            "nothing can switch control1 off",
        ),
        (HA_SITE, "drbd_nodes.1.host", "control1", "drbd_nodes[1].host: 'control1' is named twice"),
        (HA_SITE, "drbd_tuning", {"al_extents": 5}, "write a whole number from 67 to 6433"),
        (HA_SITE, "pair_heartbeat_address", "192.0.2.300/24", "with its prefix length"),
    ],
    ids=lambda value: value if isinstance(value, str) and "\n" not in value else "",
)
def test_mistakes_that_only_variables_can_have(
    text: str, path: str, value: object, message: str, tmp_path: Path
) -> None:
    variables_by_host = derived_variables(site_file(tmp_path, text))
    assert message in "\n".join(refusals(with_value(variables_by_host, path, value)))


@pytest.mark.parametrize(
    ("text", "host", "roles"),
    [
        (ISCSI_SITE, "node1", ["san"]),
        (
            HA_SITE.replace("  address: control\n", "  address: control\n  engine: pacemaker\n"),
            "control1",
            ["drbd", "pair_pacemaker"],
        ),
    ],
    ids=["gfs2", "pair"],
)
def test_hosts_that_pacemaker_fences_need_not_be_in_fence_nodes(
    text: str, host: str, roles: list[str], tmp_path: Path
) -> None:
    """All hosts see other hosts' fence_nodes, but only the cluster's play has cluster_fencing."""
    variables_by_host = derived_variables(site_file(tmp_path, text))
    variables_by_host[host] |= {
        "fence_nodes": {"other": [{"agent": "fence_xvm", "level": 1, "options": {}}]},
        "cluster_fencing": {},
    }
    for role in roles:
        assert wrong_variables(role, FakeHost(host, variables_by_host)) == []


def test_a_fault_does_not_stop_the_deployment_of_a_site(tmp_path: Path) -> None:
    """`b2ct check` reports it, but a running site must stay manageable."""
    text = ISCSI_SITE.replace(BMC, f"{BMC}, delay: 5s")
    variables_by_host = derived_variables(site_file(tmp_path, text))
    assert wrong_variables("cluster", FakeHost("node1", variables_by_host))
    assert wrong_variables("cluster", FakeHost("node1", variables_by_host, True)) == []


def paths_in(value: object, path: str) -> list[str]:
    """Return the path of a value, and those of all values in it."""
    entries = enumerate(value) if isinstance(value, list) else ()
    entries = value.items() if isinstance(value, dict) else entries
    return [path, *(inner for key, entry in entries for inner in paths_in(entry, f"{path}.{key}"))]


@pytest.mark.parametrize("text", [SBD_SITE, ISCSI_SITE, HA_SITE], ids=["sbd", "iscsi", "ha"])
def test_no_wrong_shape_crashes_or_shows_a_password(text: str, tmp_path: Path) -> None:
    variables_by_host = derived_variables(site_file(tmp_path, text))
    merged = {
        name: one for variables in variables_by_host.values() for name, one in variables.items()
    }
    shapes = (None, [[PASSWORD]], {f"password:{PASSWORD}": [PASSWORD]}, f"me:{PASSWORD}@bmc")
    for path in (path for name, value in merged.items() for path in paths_in(value, name)):
        for shape in shapes:
            lines = refusals(with_value(variables_by_host, path, shape))
            assert PASSWORD not in "\n".join(lines) or path.endswith(".plug"), path
            assert lines or isinstance(shape, str), (path, shape)


def check_at_the_desk(folder: Path, hosts: Path, *plays: dict) -> tuple[int, str]:
    """Run the guide's command without b2ct, and with an ssh that always fails."""
    (folder / "play.yml").write_text(yaml.safe_dump(list(plays)))
    program, *arguments = CHECK_VARIABLES.replace("mycloud/hosts.ini", str(hosts)).split()
    result = subprocess.run(
        [sys.executable, "-c", WITHOUT_B2CT, program.removeprefix("ansible-"), *arguments],
        cwd=folder,
        env=os.environ | {"ANSIBLE_SSH_EXECUTABLE": "/bin/false", "ANSIBLE_HOME": str(folder)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    return result.returncode, result.stdout


@pytest.mark.integration
def test_example_playbooks_pass_at_the_desk(tmp_path: Path) -> None:
    hosts = tmp_path / "hosts.ini"
    hosts.write_text("node1\nnode2\ncontrol1\ncontrol2\n[all:vars]\nvault_bmc_password=hush\n")
    san_play = example("san")
    iscsi = {
        "san_transport": "iscsi",
        "san_portals": ["192.0.2.40", "[2001:db8::1]:3260"],
        "san_targets": [TARGET],
        "san_initiator": "iqn.2003-01.org.example:{{ inventory_hostname }}",
    }
    plays = [*map(example, ROLES), san_play | {"vars": san_play["vars"] | iscsi}]
    code, output = check_at_the_desk(tmp_path, hosts, *plays)
    assert code == 0, output
    assert output.count(": Check the variables]") == len(plays)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "roles"), [("ha2", ["fence", "drbd", "pair_heartbeat"]), ("san3", ["cluster", "san"])]
)
def test_plain_inventories_pass_at_the_desk(name: str, roles: list[str], tmp_path: Path) -> None:
    play = {"hosts": "all", "roles": [f"b2ct.cloud.{role}" for role in roles]}
    code, output = check_at_the_desk(tmp_path, ROOT / "tests/lab/plain" / name / "hosts.ini", play)
    assert code == 0, output
    assert output.count(": Check the variables]") == len(roles)


@pytest.mark.integration
def test_one_task_lists_all_wrong_variables_and_no_password(tmp_path: Path) -> None:
    hosts = tmp_path / "hosts.ini"
    hosts.write_text("node1\nnode2\ncontrol1 ansible_host=192.0.2.11\n")
    san = {
        "san_driver": "lvm",
        "san_transport": "iscsi",
        "san_members": ["node1", "node1", "node2", "nosuchhost"],
        "san_portals": ["192.0.2.300"],
        "san_targets": ["storage one"],
        "san_initiator": TARGET,
        "san_chap_user": "cloud",
        "san_volume_group": "vg san",
        "san_journals": 0,
        "san_size": -5,
        "san_erase": {"disk9": True},
        "san_luns": {"disk1": {"wwn": WWID, "paths": "two"}, "disk2": "/dev/sdb"},
    }
    options = {"ip": "192.0.2.11", "password": PASSWORD}
    fence = {
        "fence_nodes": {"control1": [{"agent": "fence_ipmilan", "level": 1, "options": options}]},
        "fence_passwords": {"node1": PASSWORD, "control1": "{{ vault_missing }}"},
    }
    roles = [
        {"role": "b2ct.cloud.san", "when": "inventory_hostname == 'node1'", "vars": san},
        {"role": "b2ct.cloud.fence", "vars": fence},
    ]
    code, output = check_at_the_desk(tmp_path, hosts, {"hosts": "node1:control1", "roles": roles})
    assert code == 2, output
    assert PASSWORD not in output
    for line in (
        "san_chap_password: is empty, but CHAP needs it",
        "san_erase.disk9: True is not valid",
        "san_initiator: all nodes would have the same name",
        "san_journals: 0 is not valid",
        "san_luns.disk1.wwn: unknown key; did you mean 'wwid'?",
        "san_luns.disk1.paths: 'two' is not valid; write a whole number from 1 to 64",
        "san_luns.disk2: is not a mapping; write {wwid: ",
        "san_members[1]: 'node1' is named twice",
        "san_members[3]: the inventory has no host 'nosuchhost'",
        "san_portals[0]: '192.0.2.300' is neither an address nor a host name",
        "san_size: -5 is not valid; write the bytes",
        "san_targets[0]: 'storage one' is not valid; write a name such as iqn.",
        "san_volume_group: 'vg san' is not valid; write a name such as vg-san",
        "fence_nodes.control1[0].options: 192.0.2.11 is an address of control1 itself",
        "fence_nodes.control1[0].options.password: a secret does not belong",
        "fence_passwords: cannot be evaluated",
    ):
        assert line in output


@pytest.mark.integration
def test_a_site_passes_at_the_desk(tmp_path: Path) -> None:
    """Ansible gets the derived variables from the inventory plugin, and the passwords encrypted."""
    site_file(tmp_path, SBD_SITE.replace(BMC, f"{BMC}, username: fence"))
    (tmp_path / "password").write_text("unlock")
    encrypted = VaultLib([("default", VaultSecret(b"unlock"))]).encrypt(PASSWORD).decode()
    lines = [
        f"  {node}: !vault |\n{indent(encrypted, '    ')}"
        for node in ("control1", "node1", "node2")
    ]
    (tmp_path / "secrets.yml").write_text("\n".join(["vault_fence_passwords:", *lines]))
    options = (
        "-e",
        "ansible_ssh_executable=/bin/false",
        "-e",
        "@secrets.yml",
        "--vault-password-file",
        "password",
    )
    tags = CHECK_VARIABLES.split()[-4:]
    result = ansible(
        "ansible-playbook", "-i", "site.yml", "b2ct.cloud.storage", *options, *tags, cwd=tmp_path
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.count("ok: [node2]") == 3  # san, for SBD's disks; cluster; san
