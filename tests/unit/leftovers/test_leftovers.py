"""Accounts and services removed from site.yml lose access, are reported, and can be pruned."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import _NamedTextIOWrapper

from b2ct.deploy import lock
from b2ct.leftovers import nodes as node_leftovers
from b2ct.leftovers import sources
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
from tests.support.deploy.fixtures import ROOT, Run
from tests.support.deploy.folder_node import KEY, Node
from tests.support.deploy.leftovers import node, prune
from tests.support.doubles import remote_clouds
from tests.support.sites.site_texts import BASE, SSH_KEY

__all__ = ["node"]  # for pytest

pytestmark = pytest.mark.integration

UNLOCKED = ("$6$s$h", "")
LOCKED = ("!$6$s$h", "1")
WITHDRAW_PLAY = """\
- name: Base
  hosts: node1
  gather_facts: false
  tasks:
    - ansible.builtin.include_role: {name: b2ct.cloud.base, tasks_from: withdraw.yml}
"""


def leftover_ids(rows: list[dict[str, Any]]) -> list[str]:
    """Return the IDs of the rows of a JSON report, without the ``node1:`` prefix."""
    return [row["id"].removeprefix("node1:") for row in rows]


def test_prune_dry_run_lists_only_b2ct_leftovers_and_changes_nothing(b2ct: Run, node: Node) -> None:
    """b2ct once set up bob, Squid and the fence device "gone", which site.yml no longer has.

    The other accounts and keepalived are not b2ct's, and control1 is still in the site.
    """
    node.admin("bob")
    node.squid()
    node.write("/etc/b2ct/fence/gone.json")
    node.write("/etc/b2ct/fence/control1.json")
    node.account("eve", "sudo")
    node.write("/etc/sudoers.d/eve", "eve ALL=(ALL) NOPASSWD: ALL\n")
    node.account("fence")
    node.write("/etc/sudoers.d/b2ct-fence", "oneadmin ALL=(root) NOPASSWD: /bin/true\n")
    node.account("guest", "batch")
    node.start("keepalived.service")
    before = node.state()
    report = prune(b2ct, "--dry-run")
    assert leftover_ids(report["leftovers"]) == [
        *("admin:bob", "service:squid", "files:squid", "data:squid", "fence-device:gone")
    ]
    assert "data:squid" not in leftover_ids(report["would_remove"])
    assert report["removed"] == []
    assert node.state() == before


@pytest.mark.main_path
def test_prune_deletes_only_data_named_with_delete_data(b2ct: Run, node: Node) -> None:
    node.admin("bob")
    node.squid()
    assert leftover_ids(prune(b2ct, "--consent")["leftovers"]) == ["home:bob", "data:squid"]
    assert not node.has("enabled/squid.service")
    assert not node.has("/etc/systemd/system/squid.service.d/b2ct.conf")
    assert node.has("/var/spool/squid/00/object")
    for _ in range(2):
        report = prune(b2ct, "--consent", "--delete-data", "node1:data:squid")
        assert leftover_ids(report["leftovers"]) == ["home:bob"]
    assert list((node.root / "var/spool/squid").iterdir()) == []
    assert node.has("/home/bob/thesis.tex")
    assert prune(b2ct, "--consent", "--delete-data", "node1:home:bob")["leftovers"] == []
    assert node.shadow("bob") == LOCKED
    assert node.has("/home/ada/thesis.tex")


@pytest.mark.parametrize(("answer", "keeps_running"), [("n", True), ("y", False)])
def test_prune_asks_for_confirmation_at_a_terminal(
    b2ct: Run, node: Node, monkeypatch: pytest.MonkeyPatch, answer: str, keeps_running: bool
) -> None:
    node.squid()
    result = b2ct("prune", "node1")
    assert (result.exit_code, node.has("active/squid.service")) == (2, True)
    assert "add --consent" in result.stderr
    monkeypatch.setattr(_NamedTextIOWrapper, "isatty", lambda self: self.name == "<stdin>")
    monkeypatch.setattr("click.confirm", lambda question: answer == "y")
    result = b2ct("prune", "node1")
    assert "node1:data:squid  [data]" in result.stdout
    assert (result.exit_code, node.has("active/squid.service")) == (0, keeps_running)


def test_a_removed_service_leaves_no_failed_unit(b2ct: Run, node: Node) -> None:
    node.squid()
    node.write("/usr/local/sbin/b2ct-apel")
    node.start("b2ct-apel.timer")
    for unit in ("squid", "b2ct-apel", "unrelated"):
        node.write(f"failed/{unit}.service")
    prune(b2ct, "--consent")
    assert [unit.name for unit in (node.root / "failed").iterdir()] == ["unrelated.service"]


def test_prune_is_refused_while_site_is_locked(
    b2ct: Run, node: Node, site: Path, tmp_path: Path
) -> None:
    node.squid()
    with lock.hold(site, tmp_path):
        assert b2ct("prune", "node1", "--consent").exit_code == 2
    assert node.has("active/squid.service")


@pytest.mark.slow
def test_pruning_former_batch_queue_removes_export_and_locks_users(b2ct: Run, node: Node) -> None:
    """A locked account expires on day 1, which is the second value of ``shadow()``."""
    node.batch_user("phys")
    node.write("/usr/local/sbin/b2ct-batch")
    node.write("/etc/b2ct/batch/pools.json")
    node.write("/etc/ssh/sshd_config.d/02-b2ct-batch.conf")
    node.write("/etc/exports.d/b2ct-batch.exports", "/srv/batch 10.30.0.0/16(rw)\n")
    node.write("/etc/exports.d/other.exports", "/srv/other 10.30.0.0/16(ro)\n")
    node.start("slurmctld.service", "b2ct-batch.timer")
    # The first run fails after it removes the exports file, but before exportfs applies that.
    failure_flag = node.write("refuse-exportfs")
    report = prune(b2ct, "--consent", code=1)
    assert leftover_ids(report["failed"]) == ["service:batch-export"]
    assert "service:batch-export" in leftover_ids(report["leftovers"])
    failure_flag.unlink()
    assert leftover_ids(prune(b2ct, "--consent")["leftovers"]) == ["home:phys"]
    assert node.read("exported") == "/srv/other 10.30.0.0/16(ro)\n"
    assert node.shadow("phys")[1] == "1"
    assert not node.has("/etc/ssh/b2ct-batch/phys")
    assert not node.has("active/slurmctld.service")
    assert not node.has("/etc/b2ct/batch")
    assert node.has("/etc/ssh/sshd_config.d/02-b2ct-batch.conf")


def test_neither_the_last_admin_nor_the_own_account_is_locked(b2ct: Run, node: Node) -> None:
    """bob has left site.yml. First the run logs in as bob; then ada, who stays, has no SSH key."""
    node.admin("bob")
    node.write("login", "bob")
    (bob,) = prune(b2ct, "--consent")["leftovers"]
    assert "this run logs in with that account" in bob["blocked"]
    node.write("login", "")
    node.write("/home/ada/.ssh/authorized_keys", "")
    (bob,) = prune(b2ct, "--consent")["leftovers"]
    assert "no admin of site.yml has an account with a key" in bob["blocked"]
    assert node.shadow("bob") == UNLOCKED


def test_a_new_account_with_the_name_of_a_former_admin_is_left_alone(b2ct: Run, node: Node) -> None:
    """b2ct's record of the admin bob has another UID than today's account bob."""
    node.account("bob")
    node.write("/var/lib/b2ct/admins/bob", '{"uid": 4711}')
    assert prune(b2ct, "--consent")["leftovers"] == []
    assert node.shadow("bob") == UNLOCKED


def test_prune_does_not_follow_symlinks_into_other_home(b2ct: Run, node: Node) -> None:
    node.admin("bob")
    (node.root / "home/bob/.ssh").rename(node.root / "home/bob/old")
    (node.root / "home/bob/.ssh").symlink_to(node.root / "home/ada/.ssh")
    prune(b2ct, "--consent")
    assert prune(b2ct, "--consent", "--delete-data", "node1:home:bob")["leftovers"] == []
    assert node.has("/home/ada/.ssh/authorized_keys")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("engine", "file", "text"),
    [
        (
            "pacemaker",
            "/var/lib/pacemaker/cib/cib.xml",
            '<primitive id="b2ct-unit-b2ct-vm-gateway" class="systemd" type="b2ct-vm-gateway"/>',
        ),
        ("heartbeat", "/etc/ha.d/haresources", "control1 b2ct-unit::b2ct-vm-gateway.service"),
    ],
)
def test_units_that_former_ha_pair_still_starts_are_only_reported(
    b2ct: Run, node: Node, engine: str, file: str, text: str
) -> None:
    """site.yml has no HA pair, but the running HA engine still manages the NAT gateway."""
    node.write(file, text)
    node.write("/etc/systemd/system/b2ct-vm-gateway.service")
    node.write("/etc/systemd/system/b2ct-vm-network.service")
    node.start("b2ct-vm-network.service", f"{engine}.service")
    before = node.state()
    assert leftover_ids(prune(b2ct, "--consent")["leftovers"]) == [
        *("service:vm-gateway", "service:vm-network", "files:vm-gateway", "files:vm-network")
    ]
    assert node.state() == before
    assert b2ct("verify", "node1", "--only", "leftovers").exit_code == 1


def test_prune_fails_if_a_node_cannot_be_searched(b2ct: Run, node: Node) -> None:
    node.write("bin/python", "#!/bin/sh\necho broken >&2; exit 1\n")
    assert prune(b2ct, "--consent", code=1)["leftovers_unknown"] == [
        {"node": "node1", "reason": "broken"}
    ]


@pytest.mark.slow
def test_verify_fails_only_for_leftovers_that_grant_access(b2ct: Run, node: Node) -> None:
    """The former admin's account fails the check; the home directory that prune keeps does not."""
    node.admin("bob")
    result = b2ct("verify", "node1", "--only", "leftovers")
    assert result.exit_code == 1
    assert "FAILED  leftovers" in result.stdout
    assert "node1:admin:bob  [access]" in result.stdout
    prune(b2ct, "--consent")
    result = b2ct("verify", "node1", "--only", "leftovers", "--json")
    assert result.exit_code == 0
    assert leftover_ids(json.loads(result.stdout)["leftovers"]) == ["home:bob"]


@pytest.mark.slow
def test_deploy_locks_removed_admin_and_unlocks_readded_admin(
    b2ct: Run, node: Node, site: Path, stages: Path
) -> None:
    """bob and cy are not in site.yml. cy is locked only once the run no longer logs in as cy."""
    (stages / "base.yml").write_text(WITHDRAW_PLAY)
    selection = ("--stage", "base", "node1")
    node.admin("bob")
    node.admin("cy")
    node.squid()
    node.write("login", "cy")
    planned = b2ct("plan", *selection).stdout
    assert "withdraw access: admin bob, service squid" in planned
    assert "node1:data:squid  [data]" in planned
    assert node.shadow("bob") == UNLOCKED

    result = b2ct("deploy", *selection)
    assert result.exit_code == 1
    assert "Not done: node1: cy is not locked: this run logs in" in result.stderr
    assert "node1:home:bob  [data]" in result.stdout
    assert (node.shadow("bob"), node.groups("bob")) == (LOCKED, {"users"})
    assert not node.has("/etc/sudoers.d/b2ct-bob")
    assert not node.has("/home/bob/.ssh/authorized_keys")
    assert not node.has("active/squid.service")
    assert node.shadow("ada") == node.shadow("cy") == UNLOCKED

    # Bob returns to site.yml, and Ada gets a new key. The key that she added herself stays.
    new_key = SSH_KEY.replace("m8a ada", "m8b new")
    node.write("/home/ada/.ssh/authorized_keys", f"{SSH_KEY}\n{KEY.format('own')}\n{new_key}\n")
    admins = f"ssh_keys: [{new_key}]\n    - {{name: bob, ssh_keys: [{SSH_KEY}]}}"
    (site / "site.yml").write_text(BASE.replace(f"ssh_keys: [{SSH_KEY}]", admins))
    node.write("login", "ada")
    result = b2ct("deploy", *selection, "--json")
    assert result.exit_code == 0, result.output
    assert (node.shadow("bob")[0], node.shadow("cy")) == (UNLOCKED[0], LOCKED)
    assert node.read("/home/ada/.ssh/authorized_keys") == f"{KEY.format('own')}\n{new_key}\n"
    last_event = json.loads(result.stdout.splitlines()[-1])
    assert leftover_ids(last_event["leftovers"]) == ["home:cy", "files:squid", "data:squid"]


def test_only_former_users_of_a_queue_are_locked(node: Node) -> None:
    """The batch queue keeps phys and bob, but not "gone". bob only loses sudo.

    ``shadow()`` returns the password and the expiry day, which is 1 for a locked account.
    """
    for name in ("phys", "gone"):
        node.batch_user(name)
    # A former admin who is now a user of the queue, and whose only group is sudo.
    node.account("bob", "sudo")
    node.write("/etc/sudoers.d/b2ct-bob", "# Ansible managed\nbob ALL=(ALL) ALL\n")
    variables = {
        "ansible_python_interpreter": node.python,
        "base_admins": [{"name": "ada", "ssh_keys": [SSH_KEY]}],
        "batch_users": [{"name": "phys"}, {"name": "bob"}],
    }
    target = Target("node1", ("all", "batch"), variables, Connection("", local=True, become=False))
    fleet = Fleet((target,), {"all": ("node1",)}, lambda name: target.connection)
    with sources.connect(None, fleet) as hosts:  # type: ignore[arg-type] # nodes need no site
        for leftover in list(node_leftovers.find(hosts, fleet)):
            node_leftovers.remove(hosts, fleet, leftover)
        assert [leftover.ident for leftover in node_leftovers.find(hosts, fleet)] == [
            "node1:home:gone"
        ]
    assert (node.shadow("gone")[1], node.has("/etc/ssh/b2ct-batch/gone")) == ("1", False)
    assert (node.shadow("phys"), node.has("/etc/ssh/b2ct-batch/phys")) == (UNLOCKED, True)
    assert (node.shadow("bob"), node.groups("bob")) == (UNLOCKED, set())
    assert not node.has("/etc/sudoers.d/b2ct-bob")


def test_former_admin_with_dot_in_name_loses_sudo(b2ct: Run, node: Node) -> None:
    node.account("bob.example", "sudo", "users")
    node.write("/etc/sudoers.d/b2ct-bob+example", "bob.example ALL=(ALL) NOPASSWD: ALL\n")
    prune(b2ct, "--consent")
    assert node.shadow("bob.example") == LOCKED
    assert not node.has("/etc/sudoers.d/b2ct-bob+example")


@pytest.mark.slow
def test_single_deploy_removes_nat_units_from_ha_pair(
    b2ct: Run, node: Node, site: Path, stages: Path
) -> None:
    """The base role stops both NAT units, and takes the gateway out of haresources.

    The second deploy runs the pair_heartbeat role's own withdrawal task instead.
    """
    gateway = "b2ct-vm-gateway.service"
    network = "b2ct-vm-network.service"
    (stages / "base.yml").write_text(WITHDRAW_PLAY)
    with (site / "host_vars/node1.yml").open("a") as stream:
        stream.write("pair_heartbeat_units: [mariadb.service]\n")
    resources = "control1 b2ct-unit::mariadb.service b2ct-unit::own.service"
    node.write("/etc/ha.d/haresources", f"{resources} b2ct-unit::{gateway}\n")
    node.start("heartbeat.service", network)
    node.write(f"active/{gateway}")
    for unit in (gateway, network):
        node.write(f"/etc/systemd/system/{unit}")
    result = b2ct("deploy", "--stage", "base", "node1")
    assert result.exit_code == 0, result.output
    assert not node.has(f"active/{gateway}")
    assert not node.has(f"active/{network}")
    # Only the pair_heartbeat role removes a unit that the admin had added.
    assert node.read("/etc/ha.d/haresources") == f"{resources}\n"
    tasks = yaml.safe_load((ROOT / "roles/pair_heartbeat/tasks/run.yml").read_text())
    (play,) = yaml.safe_load(WITHDRAW_PLAY)
    play["tasks"] = [task for task in tasks if "b2ct.cloud.withdraw" in task]
    (stages / "base.yml").write_text(yaml.safe_dump([play]))
    node.write("active/own.service")
    assert b2ct("deploy", "--stage", "base", "node1").exit_code == 0
    assert node.read("/etc/ha.d/haresources") == "control1 b2ct-unit::mariadb.service\n"
    assert not node.has("active/own.service")


@pytest.mark.slow
def test_deploy_withdraws_only_features_that_are_disabled(
    b2ct: Run, node: Node, site: Path, stages: Path
) -> None:
    """The node has files of two optional features. Only volume holding is still enabled."""
    (stages / "base.yml").write_text(WITHDRAW_PLAY)
    with (site / "host_vars/node1.yml").open("a") as stream:
        stream.write("opennebula_node_hold_volumes: true\n")
    node.write("/etc/sudoers.d/b2ct_fence_history")
    node.write("/usr/local/sbin/b2ct-volumes")
    node.start("b2ct-hold-volumes.service")
    result = b2ct("deploy", "--stage", "base", "node1")
    assert result.exit_code == 0, result.output
    assert not node.has("/etc/sudoers.d/b2ct_fence_history")
    assert node.has("active/b2ct-hold-volumes.service")


def test_former_frontend_keeps_only_quarantine_files_of_a_hypervisor(b2ct, node, site):
    """The site uses quarantine (``jail``), and node1 has the files of both node types.

    As a hypervisor it keeps the ``needed`` files, and loses the front-end's service and settings.
    """
    file = site / "site.yml"
    file.write_text(f"{remote_clouds.SITE}jail: {{networks: [service], check: 'true'}}\n")
    needed = ("/usr/local/sbin/b2ct-jail", "/etc/sudoers.d/b2ct_jail", "/etc/b2ct/jail-gate.json")
    for path in (*needed, "/etc/b2ct/jail.json", "/etc/systemd/system/b2ct-jail.service"):
        node.write(path)
    assert leftover_ids(prune(b2ct, "--consent")["removed"]) == ["service:jail", "files:jail"]
    assert all(map(node.has, needed)) and not node.has("/etc/b2ct/jail.json")


def test_marketplace_data_is_kept_while_oned_cannot_unregister_it(
    b2ct: Run, node: Node, tmp_path
) -> None:
    """control1 is the front-end, but its oned is down. node1 is a former front-end."""
    front_end = Node(tmp_path / "control1")
    data = "/var/lib/one/marketplace/disk"
    for host in (front_end, node):
        host.write("/var/lib/b2ct/former/marketplace")
        host.write(data)
    result = b2ct("prune", "control1", "--consent", "--delete-data", "control1:data:marketplace")
    assert front_end.has(data) and front_end.has("/var/lib/b2ct/former/marketplace")
    assert "oned does not run here" in result.output
    # A former front-end has only a stale copy.
    prune(b2ct, "--consent", "--delete-data", "node1:data:marketplace")
    assert not node.has(data)
