"""Which roles a deployment runs again: after a change of the site, of a node, or of b2ct."""

from __future__ import annotations

import hmac
import json
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from b2ct.collection.stages import PRECHECK, STAGES, stage_roles
from b2ct.deploy import on_host
from b2ct.deploy.receipts import (
    CHANGED,
    NEW,
    DueRoles,
    Receipts,
    derive_hash_key,
    explain_due_roles,
    step_files,
)
from b2ct.inventory.shared import MAX_INLINE_ENTRIES, shared_list
from b2ct.remote.fleet import Fleet
from tests.support.deploy.fixtures import clear_role_caches
from tests.support.deploy.receipts import ROOT, ReceiptHosts, deploy, nothing_fails, read

pytestmark = pytest.mark.integration

ALL = "control1 control2 node1 node2 node3 cache1"
PAIR = "control1 control2"


def shown(due: DueRoles) -> dict[str, str]:
    """Return the hosts of each role but the precheck."""
    return {str(role): " ".join(due[role]) for role in due if due[role] and role.stage != PRECHECK}


@pytest.fixture(scope="module")
def example(tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    return read(tmp_path_factory.mktemp("example"))


@pytest.fixture
def machines(tmp_path: Path) -> ReceiptHosts:
    return ReceiptHosts(tmp_path)


Again = Callable[..., DueRoles]


@pytest.fixture
def again(machines: ReceiptHosts, example: Fleet) -> Again:
    """Return what is due after a complete deployment of the example site."""
    deploy(machines, example)

    def run(site: Fleet = example, key: bytes = b"key") -> DueRoles:
        return Receipts(machines, site, key).due(STAGES, nothing_fails)

    return run


#: For each role a line of site.yml that concerns it, with all roles that the line concerns.
LINES = {
    "base": (("ntp2.example.org", "ntp3.example.org"), {"base/base": ALL}),
    "tls": (("days: 90", "days: 91"), {"base/tls": ALL}),
    "hardware": (
        ("nics: [eno1, ens1f0", "kernel_arguments: [nosmt]\n    nics: [eno1, ens1f0"),
        {"base/hardware": "node1 node2 node3"},
    ),
    "network": (("mtu: 9000", "mtu: 1500"), {"network/network": ALL}),
    "cluster": (
        ("name: example\n  nodes", "name: sample\n  nodes"),
        {"storage/cluster": "node1 node2", "storage/san": "node1 node2"},
    ),
    "san": (("journals: 4", "journals: 5"), {"storage/san": "node1 node2"}),
    "fence": (
        ("username: b2ct", "username: admin"),
        # The old switch of the front-end's hook reads the fence devices.
        dict.fromkeys(
            ("ha/fence", "ha/cluster", "opennebula/fence", "opennebula/opennebula_frontend"), PAIR
        ),
    ),
    "drbd": (("volumes:\n", "verify_day: Mon\n  volumes:\n"), {"ha/drbd": PAIR}),
    "pair_pacemaker": (
        ("volumes:\n", "units: [more.service]\n  volumes:\n"),
        # The role base stops a unit that has left the pair.
        {f"{stage}/pair_pacemaker": PAIR for stage in ("ha", "database", "opennebula")}
        | {"base/base": PAIR},
    ),
    "mariadb": (("keep: 14", "keep: 15"), {"database/mariadb": PAIR}),
    "opennebula_frontend": (
        ('version: "7.4"', 'version: "7.4"\n  settings: {MANAGER_TIMER: 20}'),
        {"opennebula/opennebula_frontend": PAIR},
    ),
    "opennebula_node": (
        ('version: "7.4"', 'version: "7.4"\n  repository: https://mirror.example.org/one'),
        {
            "base/base": f"{PAIR} node1 node2 node3",
            "opennebula/opennebula_frontend": PAIR,
            "opennebula/opennebula_node": "node1 node2 node3",
        },
    ),
    "opennebula_objects": (("number: 50", "number: 51"), {"opennebula/opennebula_objects": PAIR}),
    "squid": (("size: 70GiB", "size: 60GiB"), {"cache/squid": "cache1"}),
    "wpad": (
        ("size: 70GiB", "size: 70GiB\n  images: [images.example.org]"),
        {"cache/squid": "cache1", "cache/wpad": PAIR},
    ),
    "cvmfs_client": (
        ("clients: [hypervisor]", "clients: [hypervisor]\n  quota: 9GiB"),
        {"cache/cvmfs_client": "node1 node2 node3"},
    ),
    "lvs": (("front: {kind", "web: {kind"), {"lvs/lvs": PAIR}),
    "monitoring": (
        ("tls: {", "monitoring: {enabled: true}\ntls: {"),
        {"base/base": ALL, "monitoring/monitoring": ALL},
    ),
}


@pytest.mark.parametrize("role", LINES)
def test_a_changed_line_runs_the_roles_that_it_concerns(
    role: str, again: Again, tmp_path: Path
) -> None:
    edit, expected = LINES[role]
    assert shown(again(read(tmp_path / "site", edit))) == expected


def test_each_role_has_a_line(example: Fleet) -> None:
    played = {role.name for stage in STAGES for role in stage_roles(stage)}
    # The pair of the example site is on Pacemaker. It has no rOCCI-server, Slurm, NFS or Ceph, and
    # has addresses for its virtual machines. It asks for nothing about users and usage.
    absent = {"batch", "ceph_client", "nfs_client", "pair_heartbeat", "rocci", "vm_network"}
    absent |= {"ec2", "machine_secrets", "jail", "ban_list", "vpn", "workers_vpn"}
    absent |= {"grid", "marketplace", "qdevice"}
    assert played - set(LINES) == {PRECHECK, *absent, "identity", "usage", "idle"}


@pytest.mark.main_path
def test_nothing_runs_where_nothing_changed(again: Again) -> None:
    due = again()
    assert not any(due.values())
    (line,) = explain_due_roles(due, due | {role: {"node1": ""} for role in due})
    assert line.startswith("All roles are left out, because nothing has changed; --full ")


def test_a_stage_knows_when_it_last_ran(machines: ReceiptHosts, example: Fleet) -> None:
    before = datetime.now(UTC)
    deploy(machines, example)
    after = datetime.now(UTC)
    assert before <= Receipts(machines, example, b"key").last_run("base") <= after


def test_group_vars_count(again: Again, tmp_path: Path) -> None:
    (tmp_path / "site" / "host_vars").mkdir(parents=True)
    (tmp_path / "site" / "host_vars" / "control1.yml").write_text("wpad_names: [proxies]\n")
    assert shown(again(read(tmp_path / "site"))) == {"cache/wpad": "control1"}


def test_the_role_of_a_feature_that_a_node_never_had_does_not_run(machines, example) -> None:
    receipts = Receipts(machines, example, b"key")
    assert shown(receipts.due(["occi"], nothing_fails)) == {}
    assert shown(receipts.all_roles(["occi"])) == {}


def test_a_feature_that_is_off_is_removed_where_it_has_left_a_trace(machines, example) -> None:
    machines.changed["control2"] = {"used": ["occi/rocci"]}
    due = Receipts(machines, example, b"key").due(["occi"], nothing_fails)
    assert shown(due) == {"occi/rocci": "control2"}


def test_an_interrupted_removal_is_finished_although_no_trace_is_left(machines, example) -> None:
    machines.changed["control2"] = {"used": ["occi/rocci"]}
    killed = Receipts(machines, example, b"key")
    killed.begin(killed.all_roles(["occi"]))
    machines.changed.clear()
    due = Receipts(machines, example, b"key").due(["occi"], nothing_fails)
    assert shown(due) == {"occi/rocci": "control2"}


def test_a_switch_that_depends_on_facts_is_left_to_ansible(machines, tmp_path: Path) -> None:
    (tmp_path / "site/host_vars").mkdir(parents=True)
    switch = "rocci_enabled: \"{{ ansible_facts.os_family | default('') == 'Debian' }}\"\n"
    (tmp_path / "site/host_vars/control1.yml").write_text(switch)
    receipts = Receipts(machines, read(tmp_path / "site"), b"key")
    assert shown(receipts.all_roles(["occi"])) == {"occi/rocci": "control1"}


@pytest.mark.parametrize("switch", ["kernel_arguments", "passthrough", "offered_devices"])
def test_any_of_several_switches_turns_a_feature_on(machines, example, switch: str) -> None:
    def members(fleet: Fleet) -> set[str]:
        every = Receipts(machines, fleet, b"key").all_roles(["base"])
        return {name for role, hosts in every.items() if role.name == "hardware" for name in hosts}

    targets = [
        replace(target, variables={**target.variables, f"hardware_{switch}": ["any"]})
        for target in example.targets
    ]
    assert "cache1" not in members(example)
    assert "cache1" in members(replace(example, targets=tuple(targets)))


def test_a_feature_that_is_off_is_still_checked(machines, example) -> None:
    def fails(roles):
        return {("control1", "rocci"): "it runs"} if "rocci" in roles["control1"] else {}

    assert shown(Receipts(machines, example, b"key").due(["occi"], fails)) == {
        "occi/rocci": "control1"
    }


def test_a_node_reports_the_roles_whose_traces_it_has(tmp_path: Path) -> None:
    (tmp_path / "b2ct-rocci-firewall.service").touch()
    traces = {"occi/rocci": [f"{tmp_path}/*rocci*"], "cache/wpad": [f"{tmp_path}/wpad.dat"]}
    assert on_host.used_roles({}, traces) == ["occi/rocci"]


def test_the_precheck_looks_where_something_runs(again: Again, tmp_path: Path) -> None:
    due = again(read(tmp_path / "site", LINES["squid"][0]))
    assert {str(role): " ".join(hosts) for role, hosts in due.items() if hosts} == {
        "precheck/precheck": "cache1",
        "cache/squid": "cache1",
    }
    # It also runs for what it alone compares.
    (tmp_path / "other" / "host_vars").mkdir(parents=True)
    (tmp_path / "other" / "host_vars" / "node1.yml").write_text("precheck_major: 14\n")
    due = again(read(tmp_path / "other"))
    assert [str(role) for role, hosts in due.items() if hosts] == ["precheck/precheck"]


def test_a_secret_of_the_vault_runs_the_roles_that_use_it(again: Again, example: Fleet) -> None:
    targets = tuple(
        replace(target, variables={**target.variables, "mariadb_password": "another-one"})
        for target in example.targets
    )
    assert shown(again(replace(example, targets=targets))) == {"database/mariadb": PAIR}


def test_only_the_last_run_counts(
    machines: ReceiptHosts, again: Again, example: Fleet, tmp_path: Path
) -> None:
    other = read(tmp_path / "site", LINES["squid"][0])
    deploy(machines, other)
    assert not any(again(other).values())
    assert shown(again()) == {"cache/squid": "cache1"}


def test_a_role_that_did_not_end_runs_again(
    machines: ReceiptHosts, again: Again, example: Fleet
) -> None:
    killed = Receipts(machines, example, b"key")
    every = killed.all_roles(["cache"])
    killed.begin(every)
    assert set(shown(again())) == {"cache/squid", "cache/wpad", "cache/cvmfs_client"}
    # It was not killed, but slow: meanwhile another admin has deployed from another machine.
    deploy(machines, example)
    killed.finish(every, {}, {})
    assert set(shown(again())) == {"cache/squid", "cache/wpad", "cache/cvmfs_client"}


def test_a_replaced_server_concerns_those_who_know_it(machines: ReceiptHosts, again: Again) -> None:
    (machines.sockets / "node3").unlink()
    machines.changed["node3"] = {"identity": ["another", "keys"]}
    due = shown(again())
    assert "node3" in due["base/base"] and "node1" not in due["base/base"]
    assert due["opennebula/opennebula_node"] == "node1 node2 node3"
    assert due["opennebula/opennebula_frontend"] == PAIR
    assert not {"cache/squid", "database/mariadb", "ha/drbd", "storage/san"} & due.keys()
    (front,) = (hosts for role, hosts in again().items() if role.name == "opennebula_frontend")
    assert step_files(front["control1"]) == ["peers.yml"]
    machines.changed["node1"] = {"identity": ["another", "keys"]}
    assert shown(again())["storage/san"] == "node1 node2"


def test_an_updated_system_runs_all_of_its_roles(machines: ReceiptHosts, again: Again) -> None:
    machines.changed["cache1"] = {"system": ["Debian 13"]}
    assert shown(again()) == {
        "base/base": "cache1",
        "base/tls": "cache1",
        "network/network": "cache1",
        "cache/squid": "cache1",
    }


def test_a_silent_node_is_not_left_out(machines: ReceiptHosts, again: Again) -> None:
    machines.changed["cache1"] = None
    due = shown(again())
    assert due["cache/squid"] == "cache1"
    # Whoever depends on others runs where not all of them are known.
    assert due["opennebula/opennebula_node"] == "node1 node2 node3"
    assert due["base/tls"] == "cache1"
    assert "cache/wpad" not in due
    machines.changed["control2"] = None
    assert shown(again())["base/tls"] == ALL


NODE4 = """  node4:
    roles: [hypervisor]
    hardware: hypervisor
    serial: CZ4
    macs: {eno1: "52:54:01:00:00:00", ens1f0: "52:54:01:00:00:01", ens1f1: "52:54:01:00:00:02"}
    addresses: {service: 10.20.0.44}
  cache1:
"""


def test_a_new_node_costs_the_other_hypervisors_only_steps(
    machines: ReceiptHosts, example: Fleet, tmp_path: Path
) -> None:
    conf = tmp_path / "chrony.conf"
    receipts = Receipts(machines, example, b"key")
    receipts.begin(every := receipts.all_roles(STAGES))
    receipts.finish(every, {("node3", "base"): [str(conf)]}, {})
    larger = read(tmp_path / "site", ("  cache1:\n", NODE4))

    receipts = Receipts(machines, larger, b"key")
    due = receipts.due(STAGES, nothing_fails)
    assert {str(role): step_files(due[role]["node3"]) for role in due if "node3" in due[role]} == {
        "base/base": ["hosts.yml"],
        "opennebula/opennebula_node": ["peers.yml"],
    }
    # The pair must be able to fence it. Its database, volumes and resources are left alone.
    assert {role.name for role in due if "control2" in due[role]} == {
        *("precheck", "base", "fence", "cluster", "opennebula_frontend", "opennebula_objects")
    }
    asked = {}
    repairs = receipts.after_steps(due, lambda it: asked.update(it) or {("node3", "base"): "Time"})
    assert (asked["node3"], asked["node4"]) == ({"base", "opennebula_node"}, set())
    assert shown(repairs) == {"base/base": "node3"}

    receipts.begin(due)
    receipts.finish(due, {}, {})
    assert shown(Receipts(machines, larger, b"key").due(STAGES, nothing_fails)) == {}
    # The receipt still has the files of the whole role.
    conf.touch()
    due = Receipts(machines, larger, b"key").due(STAGES, nothing_fails)
    assert [why for hosts in due.values() for why in hosts.values() if why] == [
        f"{conf} is not as it left it"
    ]


def test_part_of_a_site_runs_what_depends_on_the_rest(
    machines: ReceiptHosts, again: Again, example: Fleet
) -> None:
    cache = tuple(target for target in example.targets if target.name == "cache1")
    assert shown(again(replace(example, targets=cache))) == {"base/tls": "cache1"}


def test_a_variable_that_needs_facts_runs_its_role(again: Again, example: Fleet) -> None:
    targets = tuple(replace(one, unknown=frozenset({"squid_memory"})) for one in example.targets)
    assert shown(again(replace(example, targets=targets)))["cache/squid"] == "cache1"


@pytest.mark.parametrize(
    "script",
    ["echo more >> {}", "sed -i s/one/two/ {}", "chmod 600 {}", "rm {}", "rm {0}; mkdir {0}"],
)
def test_a_file_changed_by_hand_runs_its_role(
    script: str, machines: ReceiptHosts, example: Fleet, tmp_path: Path
) -> None:
    for name in ("squid.conf", "other"):
        (tmp_path / name).write_text("one\n")
    file = tmp_path / "squid.conf"
    deploy(
        machines, example, str(tmp_path), str(tmp_path / "other"), str(tmp_path / "no"), str(file)
    )
    receipts = Receipts(machines, example, b"key")
    assert not any(receipts.due(STAGES, nothing_fails).values())
    subprocess.run(["sh", "-euc", script.format(file)], check=True)
    due = Receipts(machines, example, b"key").due(STAGES, nothing_fails)
    assert shown(due) == {"cache/squid": "cache1"}
    assert explain_due_roles(due, receipts.all_roles(STAGES))[0] == (
        f"cache: squid runs on cache1: {file} is not as it left it"
    )


def test_a_failed_check_runs_its_role_and_those_that_depend_on_it(
    machines: ReceiptHosts, example: Fleet
) -> None:
    deploy(machines, example)
    asked: dict[str, Any] = {}

    def fails(roles: Mapping[str, Any]) -> Mapping[tuple[str, str], str]:
        asked.update(roles)
        return {("control1", "opennebula_frontend"): "It runs", ("cache1", "squid"): "It listens"}

    due = Receipts(machines, example, b"key").due(STAGES, fails)
    assert shown(due) == {
        "opennebula/opennebula_frontend": PAIR,
        "opennebula/pair_pacemaker": PAIR,
        "opennebula/opennebula_objects": PAIR,
        "opennebula/opennebula_node": "node1 node2 node3",
        "cache/squid": "cache1",
    }
    assert {"squid", "base"} <= asked["cache1"]


def test_a_change_of_b2ct_runs_everything(again: Again, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("b2ct.deploy.receipts._release_fingerprint", lambda: ["0.2.0"])
    assert shown(again())["base/base"] == ALL


def test_the_receipts_are_root_s_and_tell_no_secret(
    machines: ReceiptHosts, example: Fleet, again: Again
) -> None:
    file = machines.sockets / "control1"
    assert file.stat().st_mode & 0o777 == 0o600
    text = file.read_text()
    (control1,) = (target for target in example.targets if target.name == "control1")
    assert len(control1.secrets) > 3
    assert [secret for secret in control1.secrets if secret in text] == []
    # The hash of a weak password can be tried out only by who has the key.
    assert shown(again(key=b"other")) != {}
    assert derive_hash_key([b"one", b"two"], "site") == derive_hash_key([b"two", b"one"], "site")
    assert derive_hash_key([b"one"], "site") != derive_hash_key([b"two"], "site")


def test_damaged_receipts_are_none(machines: ReceiptHosts, again: Again) -> None:
    (machines.sockets / "cache1").write_text('{"cache/squid": {"ha')
    assert shown(again())["cache/squid"] == "cache1"


WITH_FILES = (
    ("\n  images:\n", "\n  images:\n    first: {cloud_image: debian-12-cloud}\n"),
    ("\ninstall:\n", "\nrocci: {enabled: true}\ninstall:\n"),
)


@pytest.mark.slow
def test_the_cache_of_a_workstation_does_not_count(
    machines: ReceiptHosts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def of_admin(home: str, system: str = "", build: str = "", *edits: tuple[str, str]) -> Fleet:
        """Read the site on a workstation with a system of rOCCI and a build of a cloud image."""
        store = tmp_path / home
        monkeypatch.setenv("B2CT_BASE_DIR", str(store))
        (store / "rocci").mkdir(parents=True)
        if system:
            (store / "rocci" / f"rocci-{system * 64}.tar.gz").touch()
        record = SimpleNamespace(path=f"{store}/disk.qcow2", sha256=build * 64) if build else None
        monkeypatch.setattr("b2ct.image.local.stored_image", lambda ident: record)
        site = read(store / "site", *WITH_FILES, *edits)
        variables = site.targets[0].variables
        assert (str(store) in variables["rocci_system"]) is bool(system)
        assert (str(store) in str(variables["opennebula_objects_images"])) is bool(build)
        return site

    def due(site: Fleet) -> set[str]:
        return set(shown(Receipts(machines, site, b"key").due(STAGES, nothing_fails)))

    deploy(machines, of_admin("ada", "a", "1"))
    assert due(of_admin("bob", "a", "2")) == set()
    assert due(of_admin("ci")) == set(), "without the archive, the node keeps its system"
    assert due(of_admin("eve", "b", "1")) == {"occi/rocci"}, "a new system must be installed"
    other = ("debian-12-cloud", "debian-13-cloud")
    assert due(of_admin("joe", "a", "1", other)) == {"opennebula/opennebula_objects"}


@pytest.fixture
def collection(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return a copy of the collection, which b2ct and Ansible read in its place."""
    copy = tmp_path / "collection"
    for name in ("playbooks", "plugins", "roles"):
        shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
    for module in ("deploy.receipts", "collection.roles"):
        monkeypatch.setattr(f"b2ct.{module}.collection_folder", copy.joinpath)
    found = SimpleNamespace(__path__=[str(copy)])
    monkeypatch.setattr("b2ct.deploy.receipts.import_module", lambda _: found)
    clear_role_caches()
    yield copy
    clear_role_caches()


@pytest.mark.parametrize(
    ("file", "runs", "rests"),
    [
        ("plugins/module_utils/node/client.py", "opennebula/opennebula_objects", None),
        ("playbooks/cache.yml", "cache/squid", None),
        ("roles/known_hosts/tasks/main.yml", "opennebula/opennebula_node", "cache/squid"),
        ("roles/dnf_repositories/tasks/main.yml", "opennebula/opennebula_node", "cache/squid"),
    ],
)
def test_a_change_of_what_a_role_uses_runs_it(
    file: str, runs: str, rests: str | None, collection: Path, again: Again
) -> None:
    with (collection / file).open("a") as stream:
        stream.write("# more\n")
    clear_role_caches()
    due = shown(again())
    assert runs in due
    assert rests not in due


@pytest.mark.parametrize("role", ["opennebula_node", "known_hosts"])
def test_a_role_without_a_declaration_always_runs(
    role: str, collection: Path, machines: ReceiptHosts, example: Fleet
) -> None:
    (collection / "roles" / role / "meta" / "b2ct.yml").unlink()
    deploy(machines, example)
    due = Receipts(machines, example, b"key").due(STAGES, nothing_fails)
    assert shown(due)["opennebula/opennebula_node"] == "node1 node2 node3"
    assert "cache/squid" not in shown(due)


def test_the_roles_of_another_copy_of_the_collection_always_run(
    collection: Path, machines: ReceiptHosts, example: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("b2ct.deploy.receipts.import_module", import_module)
    deploy(machines, example)
    receipts = Receipts(machines, example, b"key")
    assert shown(receipts.due(STAGES, nothing_fails)) == shown(receipts.all_roles(STAGES))


def test_a_role_that_reads_the_groups_runs_when_they_change(again: Again, example: Fleet) -> None:
    """The role base withdraws the accounts of services whose group a node has left."""
    targets = tuple(
        replace(one, groups=(*one.groups, "batch")) if one.name == "node1" else one
        for one in example.targets
    )
    groups = {**example.groups, "batch": ("node1",)}
    rerun = shown(again(replace(example, targets=targets, groups=groups)))
    assert rerun == {"base/base": "node1", "base/tls": "node1", "storage/san": "node1 node2"}
    groups = {**example.groups, "ha": ("control1",)}
    assert (
        shown(again(replace(example, groups=groups))).items()
        >= {
            "database/mariadb": PAIR,
            "opennebula/opennebula_objects": PAIR,
        }.items()
    )


def test_a_shared_value_counts_and_is_hashed_once(
    machines: ReceiptHosts, example: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    def with_peers(last: str, without: str = "peer0") -> Fleet:
        whole = [*(f"peer{number}" for number in range(MAX_INLINE_ENTRIES)), last]
        targets = tuple(
            replace(one, variables={**one.variables, "base_hosts": [{"nested": peers}]})
            for one in example.targets
            for peers in [shared_list("peers", whole, [without])]
        )
        return replace(example, targets=targets)

    def due(site: Fleet) -> dict[str, str]:
        return shown(Receipts(machines, site, b"key").due(STAGES, nothing_fails))

    deploy(machines, with_peers("last"))
    assert due(with_peers("other")) == due(with_peers("last", "peer1")) == {"base/base": ALL}
    hashed: list[bytes] = []
    new = hmac.new
    monkeypatch.setattr(hmac, "new", lambda *given: hashed.append(given[1]) or new(*given))
    assert due(with_peers("last")) == {}
    assert sum(b"peer7" in text for text in hashed) == 1
    # The values of roles that run together, too.
    assert sum(b"san_journals" in text for text in hashed) == 1


def test_the_receipts_of_an_earlier_release_are_read(machines: ReceiptHosts, again: Again) -> None:
    old = {"hash": "0" * 64, "files": {"/etc/squid/squid.conf": None}, "time": 1.5}
    (machines.sockets / "cache1").write_text(
        json.dumps({"cache/squid": old, "base/tls": {"run": "a"}})
    )
    due = {str(role): hosts for role, hosts in again().items()}
    assert (due["cache/squid"], due["base/tls"]) == ({"cache1": CHANGED}, {"cache1": NEW})


def test_one_call_ends_a_stage_and_begins_the_next(
    machines: ReceiptHosts, again: Again, example: Fleet
) -> None:
    killed = Receipts(machines, example, b"key")
    killed.begin(killed.all_roles(["network"]))
    receipts = Receipts(machines, example, b"key")
    base = receipts.all_roles(["base"])
    network = receipts.all_roles(["network"])
    receipts.begin(base)
    machines.calls.clear()
    machines.changed["node3"] = None
    receipts.finish(base, {}, network)
    machines.changed.clear()
    unfinished, silent = receipts.begin(network)
    # Only the host that did not answer is asked again; what the killed run owes is not lost.
    assert machines.calls == [*ALL.split(), "node3"]
    assert (set(unfinished), silent) == (set(ALL.split()), {})
    # If it is killed now, the first stage stays done.
    assert shown(again()) == {"network/network": ALL} | {
        f"base/{role}": "node3" for role in ("base", "tls")
    }
