"""Test which roles a deployment reruns after a change of the site, a node, or b2ct."""

from __future__ import annotations

import hmac
import json
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from b2ct.declarations.stages import PRECHECK, STAGES
from b2ct.deploy import on_host
from b2ct.deploy.hashes import derive_hash_key
from b2ct.deploy.reasons import Cause, DueRoles, Reason
from b2ct.deploy.view import explain_due_roles
from b2ct.inventory.shared import MAX_INLINE_ENTRIES, shared_list
from b2ct.remote.fleet import Fleet
from tests.support.deploy.fixtures import clear_role_caches
from tests.support.deploy.receipts import ROOT, Engine, ReceiptHosts, deploy, read

pytestmark = pytest.mark.integration

ALL_HOSTS = "control1 control2 node1 node2 node3 cache1"
HA_PAIR = "control1 control2"


def hosts_by_role(due: DueRoles) -> dict[str, str]:
    """Map each role that must run, except the precheck, to its space-separated hosts."""
    return {str(role): " ".join(due[role]) for role in due if due[role] and role.stage != PRECHECK}


@pytest.fixture(scope="module")
def example_fleet(tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    return read(tmp_path_factory.mktemp("example"))


@pytest.fixture
def fake_nodes(tmp_path: Path) -> ReceiptHosts:
    """Return fake nodes that only store receipts, their records of the roles that ran.

    ``changed[node]`` overrides parts of a node's reply; None makes the node unreachable.
    """
    return ReceiptHosts(tmp_path)


Again = Callable[..., DueRoles]


@pytest.fixture
def due_roles(fake_nodes: ReceiptHosts, example_fleet: Fleet) -> Again:
    """Deploy the example site; return a function that returns the roles that must rerun."""
    deploy(fake_nodes, example_fleet)

    def find_due(site: Fleet = example_fleet, key: bytes = b"key") -> DueRoles:
        return Engine(fake_nodes, site, key).due()

    return find_due


#: For each role: an edit of site.yml that affects it, and all roles and hosts that the edit
#: affects.
EDITS_BY_ROLE = {
    "base": (("ntp2.example.org", "ntp3.example.org"), {"base/base": ALL_HOSTS}),
    "tls": (("days: 90", "days: 91"), {"base/tls": ALL_HOSTS}),
    "hardware": (
        ("nics: [eno1, ens1f0", "kernel_arguments: [nosmt]\n    nics: [eno1, ens1f0"),
        {"base/hardware": "node1 node2 node3"},
    ),
    "network": (("mtu: 9000", "mtu: 1500"), {"network/network": ALL_HOSTS}),
    "cluster": (
        ("name: example\n  nodes", "name: sample\n  nodes"),
        {"storage/cluster": "node1 node2", "storage/san": "node1 node2"},
    ),
    "san": (("journals: 4", "journals: 5"), {"storage/san": "node1 node2"}),
    "fence": (
        ("username: b2ct", "username: admin"),
        dict.fromkeys(
            ("ha/fence", "ha/cluster", "opennebula/fence"),
            HA_PAIR,
        )
        | {f"{stage}/pair_pacemaker": HA_PAIR for stage in ("ha", "database", "opennebula")},
    ),
    "drbd": (("volumes:\n", "verify_day: Mon\n  volumes:\n"), {"ha/drbd": HA_PAIR}),
    "pair_pacemaker": (
        ("volumes:\n", "units: [more.service]\n  volumes:\n"),
        # The base role stops a unit that was removed from the HA pair.
        {f"{stage}/pair_pacemaker": HA_PAIR for stage in ("ha", "database", "opennebula")}
        | {"base/base": HA_PAIR},
    ),
    "mariadb": (("keep: 14", "keep: 15"), {"database/mariadb": HA_PAIR}),
    "opennebula_frontend": (
        ('version: "7.4"', 'version: "7.4"\n  settings: {MANAGER_TIMER: 20}'),
        {"opennebula/opennebula_frontend": HA_PAIR},
    ),
    "opennebula_node": (
        ('version: "7.4"', 'version: "7.4"\n  repository: https://mirror.example.org/one'),
        {
            "base/base": f"{HA_PAIR} node1 node2 node3",
            "opennebula/opennebula_frontend": HA_PAIR,
            "opennebula/opennebula_node": "node1 node2 node3",
        },
    ),
    "opennebula_objects": (
        ("number: 50", "number: 51"),
        {"opennebula/opennebula_objects": HA_PAIR},
    ),
    "squid": (("size: 70GiB", "size: 60GiB"), {"cache/squid": "cache1"}),
    "wpad": (
        ("size: 70GiB", "size: 70GiB\n  images: [images.example.org]"),
        {"cache/squid": "cache1", "cache/wpad": HA_PAIR},
    ),
    "cvmfs_client": (
        ("clients: [hypervisor]", "clients: [hypervisor]\n  quota: 9GiB"),
        {"cache/cvmfs_client": "node1 node2 node3"},
    ),
    "lvs": (
        ("front: {kind", "web: {kind"),
        {"lvs/lvs": HA_PAIR, "opennebula/opennebula_node": "node1 node2 node3"},  # open to VMs
    ),
    "monitoring": (
        ("tls: {", "monitoring: {enabled: true}\ntls: {"),
        {"base/base": ALL_HOSTS, "monitoring/monitoring": ALL_HOSTS},
    ),
}


@pytest.mark.parametrize("role", EDITS_BY_ROLE)
def test_site_edit_reruns_exactly_the_affected_roles(
    role: str, due_roles: Again, tmp_path: Path
) -> None:
    edit, expected = EDITS_BY_ROLE[role]
    assert hosts_by_role(due_roles(read(tmp_path / "site", edit))) == expected


def test_every_role_of_example_site_has_an_edit_case(
    fake_nodes: ReceiptHosts, example_fleet: Fleet
) -> None:
    """Each role needs an entry in ``EDITS_BY_ROLE``, unless the example site does not use it."""
    all_roles = Engine(fake_nodes, example_fleet).all_roles()
    used_roles = {role.name for role, hosts in all_roles.items() if hosts}
    assert used_roles - set(EDITS_BY_ROLE) == {PRECHECK}


@pytest.mark.main_path
def test_nothing_runs_where_nothing_changed(due_roles: Again) -> None:
    """The second argument of ``explain_due_roles`` stands for all roles that could have run."""
    due = due_roles()
    assert not any(due.values())
    (line,) = explain_due_roles(
        due, due | {role: {"node1": Reason(Cause.UNCONDITIONAL)} for role in due}
    )
    assert line.startswith("All roles are left out, because nothing has changed; --full ")


def test_receipts_record_time_of_last_run_of_stage(
    fake_nodes: ReceiptHosts, example_fleet: Fleet
) -> None:
    before = datetime.now(UTC)
    deploy(fake_nodes, example_fleet)
    after = datetime.now(UTC)
    assert before <= Engine(fake_nodes, example_fleet).receipts.last_run("base") <= after


def test_host_vars_change_reruns_role_on_that_host(due_roles: Again, tmp_path: Path) -> None:
    (tmp_path / "site" / "host_vars").mkdir(parents=True)
    (tmp_path / "site" / "host_vars" / "control1.yml").write_text("wpad_names: [proxies]\n")
    assert hosts_by_role(due_roles(read(tmp_path / "site"))) == {"cache/wpad": "control1"}


def test_role_of_never_enabled_feature_does_not_run(fake_nodes, example_fleet) -> None:
    """The example site does not enable rOCCI, the only feature of the occi stage."""
    engine = Engine(fake_nodes, example_fleet)
    assert hosts_by_role(engine.due(["occi"])) == {}
    assert hosts_by_role(engine.all_roles(["occi"])) == {}


def test_role_of_disabled_feature_runs_where_it_left_traces(fake_nodes, example_fleet) -> None:
    """rOCCI is off, but control2 reports its files (``used``), so the role must remove them."""
    fake_nodes.changed["control2"] = {"used": ["occi/rocci"]}
    due = Engine(fake_nodes, example_fleet).due(["occi"])
    assert hosts_by_role(due) == {"occi/rocci": "control2"}


def test_an_interrupted_removal_is_finished_although_no_trace_is_left(
    fake_nodes, example_fleet
) -> None:
    """A run that removes rOCCI from control2 is killed after the role's files are gone."""
    fake_nodes.changed["control2"] = {"used": ["occi/rocci"]}
    killed_run = Engine(fake_nodes, example_fleet)
    killed_run.recorder.begin(killed_run.all_roles(["occi"]))
    fake_nodes.changed.clear()
    due = Engine(fake_nodes, example_fleet).due(["occi"])
    assert hosts_by_role(due) == {"occi/rocci": "control2"}


def test_a_switch_that_depends_on_facts_is_left_to_ansible(fake_nodes, tmp_path: Path) -> None:
    """b2ct cannot evaluate ``rocci_enabled`` without facts, so the role must run."""
    (tmp_path / "site/host_vars").mkdir(parents=True)
    switch = "rocci_enabled: \"{{ ansible_facts.os_family | default('') == 'Debian' }}\"\n"
    (tmp_path / "site/host_vars/control1.yml").write_text(switch)
    engine = Engine(fake_nodes, read(tmp_path / "site"))
    assert hosts_by_role(engine.all_roles(["occi"])) == {"occi/rocci": "control1"}


@pytest.mark.parametrize("switch", ["kernel_arguments", "passthrough", "offered_devices"])
def test_any_of_several_switches_turns_a_feature_on(fake_nodes, example_fleet, switch: str) -> None:
    """The hardware role skips a node unless one of these variables is set; cache1 has none."""

    def hardware_hosts(fleet: Fleet) -> set[str]:
        all_roles = Engine(fake_nodes, fleet).all_roles(["base"])
        return {
            name for role, hosts in all_roles.items() if role.name == "hardware" for name in hosts
        }

    targets = [
        replace(target, variables={**target.variables, f"hardware_{switch}": ["any"]})
        for target in example_fleet.targets
    ]
    assert "cache1" not in hardware_hosts(example_fleet)
    assert "cache1" in hardware_hosts(replace(example_fleet, targets=tuple(targets)))


def test_failing_check_runs_role_of_disabled_feature(fake_nodes, example_fleet) -> None:
    """rOCCI is off in the example site, but a check finds it running on control1."""

    def failing_checks(roles):
        return {("control1", "rocci"): "it runs"} if "rocci" in roles["control1"] else {}

    assert hosts_by_role(Engine(fake_nodes, example_fleet).due(["occi"], failing_checks)) == {
        "occi/rocci": "control1"
    }


def test_a_node_reports_the_roles_whose_traces_it_has(tmp_path: Path) -> None:
    """Traces are glob patterns for the files that a role leaves on a node."""
    (tmp_path / "b2ct-rocci-firewall.service").touch()
    traces = {"occi/rocci": [f"{tmp_path}/*rocci*"], "cache/wpad": [f"{tmp_path}/wpad.dat"]}
    assert on_host.used_roles({}, traces) == ["occi/rocci"]


def test_precheck_runs_only_on_hosts_with_changes(due_roles: Again, tmp_path: Path) -> None:
    due = due_roles(read(tmp_path / "site", EDITS_BY_ROLE["squid"][0]))
    assert {str(role): " ".join(hosts) for role, hosts in due.items() if hosts} == {
        "precheck/precheck": "cache1",
        "cache/squid": "cache1",
    }
    # The precheck also runs when a variable changes that no other role reads.
    (tmp_path / "other" / "host_vars").mkdir(parents=True)
    (tmp_path / "other" / "host_vars" / "node1.yml").write_text("precheck_major: 14\n")
    due = due_roles(read(tmp_path / "other"))
    assert [str(role) for role, hosts in due.items() if hosts] == ["precheck/precheck"]


def test_changed_vault_secret_reruns_roles_that_use_it(
    due_roles: Again, example_fleet: Fleet
) -> None:
    targets = tuple(
        replace(target, variables={**target.variables, "mariadb_password": "another-one"})
        for target in example_fleet.targets
    )
    assert hosts_by_role(due_roles(replace(example_fleet, targets=targets))) == {
        "database/mariadb": HA_PAIR
    }


def test_reverting_an_edit_reruns_the_role(
    fake_nodes: ReceiptHosts, due_roles: Again, example_fleet: Fleet, tmp_path: Path
) -> None:
    edited = read(tmp_path / "site", EDITS_BY_ROLE["squid"][0])
    deploy(fake_nodes, edited)
    assert not any(due_roles(edited).values())
    assert hosts_by_role(due_roles()) == {"cache/squid": "cache1"}


def test_unfinished_role_runs_again(
    fake_nodes: ReceiptHosts, due_roles: Again, example_fleet: Fleet
) -> None:
    """A run begins the cache stage, but does not finish it.

    If it finishes only after another run, its roles still count as not done.
    """
    first_run = Engine(fake_nodes, example_fleet)
    all_roles = first_run.all_roles(["cache"])
    first_run.recorder.begin(all_roles)
    assert set(hosts_by_role(due_roles())) == {"cache/squid", "cache/wpad", "cache/cvmfs_client"}
    # Now suppose that the first run was only slow, and that another admin has meanwhile deployed
    # from another workstation.
    deploy(fake_nodes, example_fleet)
    first_run.finish(all_roles, {}, {})
    assert set(hosts_by_role(due_roles())) == {"cache/squid", "cache/wpad", "cache/cvmfs_client"}


def test_replaced_server_reruns_roles_on_peers_that_depend_on_it(
    fake_nodes: ReceiptHosts, due_roles: Again
) -> None:
    """A replaced server has no receipts of earlier runs, and a new identity (its host keys).

    For node3, the front-ends rerun only their single steps. node1 is on the SAN, so replacing
    it also reruns the san role on both members.
    """
    (fake_nodes.sockets / "node3").unlink()
    fake_nodes.changed["node3"] = {"identity": ["another", "keys"]}
    due = hosts_by_role(due_roles())
    assert "node3" in due["base/base"] and "node1" not in due["base/base"]
    assert due["opennebula/opennebula_node"] == "node1 node2 node3"
    assert due["opennebula/opennebula_frontend"] == HA_PAIR
    assert not {"cache/squid", "database/mariadb", "ha/drbd", "storage/san"} & due.keys()
    (frontend_reasons,) = (
        hosts for role, hosts in due_roles().items() if role.name == "opennebula_frontend"
    )
    assert frontend_reasons["control1"].steps == ("downloads.yml", "peers.yml")
    fake_nodes.changed["node1"] = {"identity": ["another", "keys"]}
    assert hosts_by_role(due_roles())["storage/san"] == "node1 node2"


def test_os_upgrade_reruns_all_roles_of_that_node(
    fake_nodes: ReceiptHosts, due_roles: Again
) -> None:
    fake_nodes.changed["cache1"] = {"system": ["Debian 13"]}
    assert hosts_by_role(due_roles()) == {
        "base/base": "cache1",
        "base/tls": "cache1",
        "network/network": "cache1",
        "cache/squid": "cache1",
    }


def test_roles_of_unreachable_node_count_as_due(fake_nodes: ReceiptHosts, due_roles: Again) -> None:
    """None makes a node unreachable; "due" roles are those that must run.

    The tls role depends on the control nodes, so losing control2 reruns it everywhere.
    """
    fake_nodes.changed["cache1"] = None
    due = hosts_by_role(due_roles())
    assert due["cache/squid"] == "cache1"
    # A role that depends on other nodes runs whenever the state of one of them is unknown.
    assert due["opennebula/opennebula_node"] == "node1 node2 node3"
    assert due["base/tls"] == "cache1"
    assert "cache/wpad" not in due
    fake_nodes.changed["control2"] = None
    assert hosts_by_role(due_roles())["base/tls"] == ALL_HOSTS


NODE4 = """  node4:
    roles: [hypervisor]
    hardware: hypervisor
    serial: CZ4
    macs: {eno1: "52:54:01:00:00:00", ens1f0: "52:54:01:00:00:01", ens1f1: "52:54:01:00:00:02"}
    addresses: {service: 10.20.0.44}
  cache1:
"""


def test_new_node_reruns_only_single_steps_on_other_hypervisors(
    fake_nodes: ReceiptHosts, example_fleet: Fleet, tmp_path: Path
) -> None:
    """A step is a task file that can run without the rest of its role.

    After the steps, b2ct runs the checks of their roles. Here one fails on node3, which makes the
    whole base role run there.
    """
    conf = tmp_path / "chrony.conf"
    engine = Engine(fake_nodes, example_fleet)
    engine.recorder.begin(all_roles := engine.all_roles())
    engine.finish(all_roles, {("node3", "base"): [str(conf)]}, {})
    with_node4 = read(tmp_path / "site", ("  cache1:\n", NODE4))

    engine = Engine(fake_nodes, with_node4)
    decision = engine.decide()
    due = decision.due
    assert {str(role): [*due[role]["node3"].steps] for role in due if "node3" in due[role]} == {
        "base/base": ["hosts.yml", "ports.yml"],
        "opennebula/opennebula_node": ["peers.yml", "port_settings.yml"],
    }
    # The HA pair must be able to fence the new node. The pair's database, volumes and resources are
    # left alone.
    reasons = {role.name: due[role]["control2"] for role in due if "control2" in due[role]}
    assert reasons.pop("pair_pacemaker").steps == ("fencing.yml",)
    assert reasons.keys() == {
        *("precheck", "base", "fence", "cluster", "opennebula_frontend", "opennebula_objects")
    }
    checked_roles = decision.roles_in_steps(())
    repairs = decision.repairs({("node3", "base"): "Time"}).due
    assert (checked_roles["node3"], checked_roles["node4"]) == ({"base", "opennebula_node"}, set())
    assert hosts_by_role(repairs) == {"base/base": "node3"}

    engine.recorder.begin(due)
    engine.finish(due, {}, {})
    assert hosts_by_role(Engine(fake_nodes, with_node4).due()) == {}
    # After a single step, the receipt still lists the files of the whole role.
    conf.touch()
    due = Engine(fake_nodes, with_node4).due()
    assert [reason for hosts in due.values() for reason in hosts.values() if reason.detail] == [
        Reason(Cause.FILE_CHANGED, detail=str(conf))
    ]
    assert len(hosts_by_role(due)) == 1


def test_limited_run_reruns_roles_that_depend_on_unselected_nodes(
    fake_nodes: ReceiptHosts, due_roles: Again, example_fleet: Fleet
) -> None:
    """The tls role depends on the control nodes, whose state a run on cache1 cannot know."""
    cache_only = tuple(target for target in example_fleet.targets if target.name == "cache1")
    assert hosts_by_role(due_roles(replace(example_fleet, targets=cache_only))) == {
        "base/tls": "cache1"
    }


def test_role_always_runs_if_one_of_its_variables_needs_facts(
    due_roles: Again, example_fleet: Fleet
) -> None:
    """``unknown`` names the variables that b2ct cannot evaluate without Ansible facts."""
    targets = tuple(
        replace(target, unknown=frozenset({"squid_memory"})) for target in example_fleet.targets
    )
    assert (
        hosts_by_role(due_roles(replace(example_fleet, targets=targets)))["cache/squid"] == "cache1"
    )


@pytest.mark.parametrize(
    "script",
    ["echo more >> {}", "sed -i s/one/two/ {}", "chmod 600 {}", "rm {}", "rm {0}; mkdir {0}"],
)
def test_a_file_changed_by_hand_runs_its_role(
    script: str, fake_nodes: ReceiptHosts, example_fleet: Fleet, tmp_path: Path
) -> None:
    """The squid role manages a folder, two files and a missing path; ``script`` alters one file."""
    for name in ("squid.conf", "other"):
        (tmp_path / name).write_text("one\n")
    file = tmp_path / "squid.conf"
    deploy(
        fake_nodes,
        example_fleet,
        str(tmp_path),
        str(tmp_path / "other"),
        str(tmp_path / "no"),
        str(file),
    )
    engine = Engine(fake_nodes, example_fleet)
    assert not any(engine.due().values())
    subprocess.run(["sh", "-euc", script.format(file)], check=True)
    due = Engine(fake_nodes, example_fleet).due()
    assert hosts_by_role(due) == {"cache/squid": "cache1"}
    assert explain_due_roles(due, engine.all_roles())[0] == (
        f"cache: squid runs on cache1: {file} is not as it left it"
    )


def test_a_failed_check_runs_its_role_and_those_that_depend_on_it(
    fake_nodes: ReceiptHosts, example_fleet: Fleet
) -> None:
    deploy(fake_nodes, example_fleet)
    checked_roles: dict[str, Any] = {}

    def failing_checks(roles: Mapping[str, Any]) -> Mapping[tuple[str, str], str]:
        checked_roles.update(roles)
        return {("control1", "opennebula_frontend"): "It runs", ("cache1", "squid"): "It listens"}

    due = Engine(fake_nodes, example_fleet).due(STAGES, failing_checks)
    assert hosts_by_role(due) == {
        "opennebula/opennebula_frontend": HA_PAIR,
        "opennebula/pair_pacemaker": HA_PAIR,
        "opennebula/opennebula_objects": HA_PAIR,
        "opennebula/opennebula_node": "node1 node2 node3",
        "cache/squid": "cache1",
    }
    assert {"squid", "base"} <= checked_roles["cache1"]


def test_new_b2ct_release_reruns_base_role_on_all_hosts(
    due_roles: Again, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("b2ct.deploy.hashes.release_fingerprint", lambda: ["0.2.0"])
    assert hosts_by_role(due_roles())["base/base"] == ALL_HOSTS


def test_receipts_are_private_and_reveal_no_secret(
    fake_nodes: ReceiptHosts, example_fleet: Fleet, due_roles: Again
) -> None:
    """Receipts are a node's record of the roles that ran, with hashes of their variables."""
    file = fake_nodes.sockets / "control1"
    assert file.stat().st_mode & 0o777 == 0o600
    text = file.read_text()
    (control1,) = (target for target in example_fleet.targets if target.name == "control1")
    assert len(control1.secrets) > 3
    assert [secret for secret in control1.secrets if secret in text] == []
    # The hashes are keyed, so guessing a weak password from a receipt requires the key.
    assert hosts_by_role(due_roles(key=b"other")) != {}
    assert derive_hash_key([b"one", b"two"], "site") == derive_hash_key([b"two", b"one"], "site")
    assert derive_hash_key([b"one"], "site") != derive_hash_key([b"two"], "site")


def test_damaged_receipts_file_counts_as_missing(
    fake_nodes: ReceiptHosts, due_roles: Again
) -> None:
    (fake_nodes.sockets / "cache1").write_text('{"cache/squid": {"ha')
    assert hosts_by_role(due_roles())["cache/squid"] == "cache1"


LOCAL_FILE_EDITS = (
    ("\n  images:\n", "\n  images:\n    first: {cloud_image: debian-12-cloud}\n"),
    ("\ninstall:\n", "\nrocci: {enabled: true}\ninstall:\n"),
)


@pytest.mark.slow
def test_workstation_cache_differences_do_not_rerun_roles(
    fake_nodes: ReceiptHosts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Admins' workstations cache different files, under different paths.

    Another build of the same cloud image, or an empty cache, reruns nothing. Another rOCCI archive
    does, and so does another image in site.yml. The arguments "a" and "1" stand for the checksums
    of the archive and the image.
    """

    def site_on_workstation(
        home: str, rocci_hash: str = "", image_hash: str = "", *edits: tuple[str, str]
    ) -> Fleet:
        """Read the site on a workstation that caches this rOCCI archive and image build."""
        store = tmp_path / home
        monkeypatch.setenv("B2CT_BASE_DIR", str(store))
        (store / "rocci").mkdir(parents=True)
        if rocci_hash:
            (store / "rocci" / f"rocci-{rocci_hash * 64}.tar.gz").touch()
        record = (
            SimpleNamespace(path=f"{store}/disk.qcow2", sha256=image_hash * 64)
            if image_hash
            else None
        )
        monkeypatch.setattr("b2ct.image.local.stored_image", lambda ident: record)
        site = read(store / "site", *LOCAL_FILE_EDITS, *edits)
        variables = site.targets[0].variables
        assert (str(store) in variables["rocci_system"]) is bool(rocci_hash)
        assert (str(store) in str(variables["opennebula_objects_images"])) is bool(image_hash)
        return site

    def due(site: Fleet) -> set[str]:
        return set(hosts_by_role(Engine(fake_nodes, site).due()))

    deploy(fake_nodes, site_on_workstation("ada", "a", "1"))
    assert due(site_on_workstation("bob", "a", "2")) == set()
    assert due(site_on_workstation("ci")) == set(), "without the archive, the node keeps its system"
    assert due(site_on_workstation("eve", "b", "1")) == {"occi/rocci"}, (
        "a new system must be installed"
    )
    image_edit = ("debian-12-cloud", "debian-13-cloud")
    assert due(site_on_workstation("joe", "a", "1", image_edit)) == {
        "opennebula/opennebula_frontend",  # only its list of allowed downloads
        "opennebula/opennebula_objects",
    }


@pytest.fixture
def collection(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Yield a copy of the collection that b2ct and Ansible use instead of the original."""
    copy = tmp_path / "collection"
    for name in ("playbooks", "plugins", "roles"):
        shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
    for module in ("deploy.profiles", "declarations.roles"):
        monkeypatch.setattr(f"b2ct.{module}.collection_folder", copy.joinpath)
    clear_role_caches()
    yield copy
    clear_role_caches()


@pytest.mark.parametrize(
    ("file", "rerun_role", "skipped_role"),
    [
        ("plugins/module_utils/node/client.py", "opennebula/opennebula_objects", None),
        ("playbooks/cache.yml", "cache/squid", None),
        ("roles/known_hosts/tasks/main.yml", "opennebula/opennebula_node", "cache/squid"),
        ("roles/dnf_repositories/tasks/main.yml", "opennebula/opennebula_node", "cache/squid"),
    ],
)
def test_change_of_plugin_playbook_or_included_role_reruns_role(
    file: str, rerun_role: str, skipped_role: str | None, collection: Path, due_roles: Again
) -> None:
    with (collection / file).open("a") as stream:
        stream.write("# more\n")
    clear_role_caches()
    due = hosts_by_role(due_roles())
    assert rerun_role in due
    assert skipped_role not in due


@pytest.mark.parametrize("role", ["opennebula_node", "known_hosts"])
def test_role_without_meta_b2ct_yml_always_runs(
    role: str, collection: Path, fake_nodes: ReceiptHosts, example_fleet: Fleet
) -> None:
    """opennebula_node includes known_hosts, so it runs if either role lacks the file."""
    (collection / "roles" / role / "meta" / "b2ct.yml").unlink()
    deploy(fake_nodes, example_fleet)
    due = Engine(fake_nodes, example_fleet).due()
    assert hosts_by_role(due)["opennebula/opennebula_node"] == "node1 node2 node3"
    assert "cache/squid" not in hosts_by_role(due)


def test_a_role_that_reads_the_groups_runs_when_they_change(
    due_roles: Again, example_fleet: Fleet
) -> None:
    """First node1 joins the group ``batch``; then control2 leaves the group ``ha``.

    The base role, for example, reads the groups to withdraw the accounts of services whose group a
    node has left.
    """
    targets = tuple(
        replace(target, groups=(*target.groups, "batch")) if target.name == "node1" else target
        for target in example_fleet.targets
    )
    groups = {**example_fleet.groups, "batch": ("node1",)}
    rerun = hosts_by_role(due_roles(replace(example_fleet, targets=targets, groups=groups)))
    assert rerun == {"base/base": "node1", "base/tls": "node1", "storage/san": "node1 node2"}
    groups = {**example_fleet.groups, "ha": ("control1",)}
    assert (
        hosts_by_role(due_roles(replace(example_fleet, groups=groups))).items()
        >= {
            "database/mariadb": HA_PAIR,
            "opennebula/opennebula_objects": HA_PAIR,
        }.items()
    )


def test_shared_list_affects_receipts_but_is_hashed_only_once(
    fake_nodes: ReceiptHosts, example_fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A change in a long list that all hosts share reruns the role that reads it.

    Hashing the list for each host would take quadratic time on a large site. "peer7" is an
    arbitrary entry, by which the test counts the list's hashes.
    """

    def with_peers(last: str, without: str = "peer0") -> Fleet:
        """Return the example site with a long peer list that all hosts share."""
        all_peers = [*(f"peer{index}" for index in range(MAX_INLINE_ENTRIES)), last]
        targets = tuple(
            replace(target, variables={**target.variables, "base_hosts": [{"nested": peers}]})
            for target in example_fleet.targets
            for peers in [shared_list("peers", all_peers, [without])]
        )
        return replace(example_fleet, targets=targets)

    def due(site: Fleet) -> dict[str, str]:
        return hosts_by_role(Engine(fake_nodes, site).due())

    deploy(fake_nodes, with_peers("last"))
    assert due(with_peers("other")) == due(with_peers("last", "peer1")) == {"base/base": ALL_HOSTS}
    hashed: list[bytes] = []
    real_hmac_new = hmac.new
    monkeypatch.setattr(
        hmac, "new", lambda *given: hashed.append(given[1]) or real_hmac_new(*given)
    )
    assert due(with_peers("last")) == {}
    assert sum(b"peer7" in text for text in hashed) == 1
    # The variables of a role that runs on several hosts together are also hashed once.
    assert sum(b"san_journals" in text for text in hashed) == 1


def test_the_receipts_of_an_earlier_release_are_read(
    fake_nodes: ReceiptHosts, due_roles: Again
) -> None:
    """In the old format, squid's receipt has an outdated hash, and tls was only started."""
    old = {"hash": "0" * 64, "files": {"/etc/squid/squid.conf": None}, "time": 1.5}
    (fake_nodes.sockets / "cache1").write_text(
        json.dumps({"cache/squid": old, "base/tls": {"run": "a"}})
    )
    due = {str(role): hosts for role, hosts in due_roles().items()}
    assert (due["cache/squid"], due["base/tls"]) == (
        {"cache1": Reason(Cause.CHANGED)},
        {"cache1": Reason(Cause.NEW)},
    )


def test_one_call_per_host_finishes_a_stage_and_begins_the_next(
    fake_nodes: ReceiptHosts, due_roles: Again, example_fleet: Fleet
) -> None:
    """``finish`` also marks the next stage as started, so ``begin`` needs no second call.

    An earlier run was killed in the network stage. node3 is unreachable during ``finish``.
    """
    killed_run = Engine(fake_nodes, example_fleet)
    killed_run.recorder.begin(killed_run.all_roles(["network"]))
    engine = Engine(fake_nodes, example_fleet)
    base = engine.all_roles(["base"])
    network = engine.all_roles(["network"])
    engine.recorder.begin(base)
    fake_nodes.calls.clear()
    fake_nodes.changed["node3"] = None
    engine.finish(base, {}, network)
    fake_nodes.changed.clear()
    unfinished, unreachable = engine.recorder.begin(network)
    # Only the unreachable host is called again, and the unfinished work of the killed run is still
    # reported.
    assert fake_nodes.calls == [*ALL_HOSTS.split(), "node3"]
    assert (set(unfinished), unreachable) == (set(ALL_HOSTS.split()), {})
    # If this run is killed now, the base stage still counts as done.
    assert hosts_by_role(due_roles()) == {"network/network": ALL_HOSTS} | {
        f"base/{role}": "node3" for role in ("base", "tls")
    }
