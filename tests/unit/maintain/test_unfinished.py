"""Test the record of unfinished operations, the site lock, and release 0.3.0's marker files."""

from __future__ import annotations

import contextlib
import json
import shlex
import shutil
from dataclasses import replace

import pytest

from b2ct.deploy import lock, site_lock
from b2ct.deploy.deployment import Deployment
from b2ct.deploy.locking import locked
from b2ct.deploy.unfinished import blocking_entries
from b2ct.errors import B2ctError
from b2ct.maintain.work import Step, Work
from b2ct.remote.record import FILE
from tests.releases.stored import only, stored
from tests.support.maintain.fixtures import Killed, killed_after
from tests.support.maintain.keys import make_etc_writable

__all__ = ["stored"]  # for pytest

pytestmark = pytest.mark.integration


def leave_unfinished(bench, command, *arguments):
    """Make a command fail at its final check of node1, which leaves it unfinished.

    That check finds a guest that OpenNebula does not know. The guest is removed afterwards.
    """
    unmanaged_guest = bench.put("node1", "guests", "by-hand\n")
    bench.b2ct(command, *arguments, code=1)
    unmanaged_guest.write_text("")


def unfinished_in_status(bench):
    return json.loads(bench.b2ct("status", "--json", code=1).stdout)["unfinished"]


@pytest.mark.slow
@pytest.mark.parametrize("command_line", ["node drain:node1 node2", "evacuate:a", "update:node1"])
def test_status_and_verify_name_command_that_finishes_operation(
    bench, failing_checks, command_line
):
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    bench.put("node1", "pending", "openssl\n")
    command, arguments = command_line.split(":")
    leave_unfinished(bench, command, *arguments.split())
    (entry,) = unfinished_in_status(bench)
    assert entry["who"] and entry["since"] and entry["step"]
    assert shlex.split(entry["ends_with"]) == [
        "b2ct",
        *command.split(),
        str(bench.folder),
        *arguments.split(),
    ]
    output = bench.b2ct("verify", "--only", "unfinished", code=1).stdout
    assert f"run: b2ct {command} SITE {arguments}" in " ".join(output.split())
    bench.b2ct(command, *arguments.split())
    bench.b2ct("status")
    bench.b2ct("verify", "--only", "unfinished")


@pytest.mark.slow
def test_resume_removes_its_host_from_an_unfinished_drain(bench, failing_checks):
    leave_unfinished(bench, "node drain", "node1", "node2")
    bench.b2ct("node resume", "node2")
    assert unfinished_in_status(bench)[0]["ends_with"].endswith(f"{bench.folder} node1")
    bench.b2ct("node resume", "node1")
    assert not bench.unfinished()


def test_resume_clears_drain_killed_right_after_being_recorded(bench, failing_checks):
    with killed_after(1):
        bench.b2ct("node drain", "node1")
    assert bench.unfinished()
    bench.b2ct("node resume", "node1")
    assert not bench.unfinished()


@pytest.mark.slow
def test_removal_can_be_given_up_only_while_site_yml_has_node(bench, failing_checks):
    """The unfinished removal also blocks an HA drill, but not an upgrade."""
    make_etc_writable(bench)
    leave_unfinished(bench, "node remove", "node1")
    with bench.running() as running_site:
        assert blocking_entries(running_site.record, "ha drill") and not blocking_entries(
            running_site.record, "upgrade"
        )
    assert "b2ct node resume" in bench.b2ct("give-up", "node", "remove").stdout
    leave_unfinished(bench, "node remove", "node1")
    del bench.data["nodes"]["node1"]
    bench.save()
    assert "it has left site.yml" in bench.b2ct("give-up", code=2).stdout


@pytest.mark.parametrize("command", ["node drain", "node remove"])
def test_unfinished_restore_blocks_even_unfinished_host_commands(bench, command):
    """Both operations are recorded as unfinished; the refusal must point to the restore."""
    with bench.running() as running_site:
        running_site.job(command, "node1").at("a step")
        running_site.job("restore").at("a step")
    assert "run: b2ct restore" in bench.b2ct(command, "node2", code=2).output


@pytest.mark.slow
def test_record_survives_lost_copy_and_ignores_stale_copy(bench, failing_checks):
    """Every node has a copy of the record of unfinished operations.

    control1 loses its copy. node3 is down during ``b2ct give-up``, so its copy is outdated.
    """
    leave_unfinished(bench, "node drain", "node1")
    (bench.nodes / f"control1{FILE}").unlink()
    assert bench.unfinished() == ["node drain node1"]
    down_marker = bench.put("node3", "down")
    bench.b2ct("give-up")
    down_marker.unlink()
    assert "node drain" in (bench.nodes / f"node3{FILE}").read_text()
    assert not bench.unfinished()
    bench.b2ct("verify", "--only", "unfinished")


def test_new_key_that_a_role_has_left_counts_as_unfinished(bench):
    bench.put("control1", "var/lib/b2ct/next-key/cluster", "key")
    assert bench.unfinished() == ["rotate cluster"]


@pytest.mark.parametrize(
    ("state", "names"),
    [
        ("updating", {"update node2"}),
        ("unpacking", {"restore"}),
        ("loading-dump", {"database restore"}),
        ("upgrading", {"upgrade"}),
        ("shut-down", {"shutdown", "startup node2"}),
        ("removing", {"node remove node3"}),
    ],
)
@only("0.3.0")
def test_marker_files_of_old_release_count_as_unfinished(bench, stored, state, names):
    """b2ct 0.3.0 left one marker file per operation; rewriting the record keeps those entries."""
    shutil.copytree(stored / state, bench.nodes, dirs_exist_ok=True)
    assert {entry["name"] for entry in unfinished_in_status(bench)} == names
    with bench.running() as running_site:
        entries_before = dict(running_site.record.entries)
        running_site.record.write()
        assert running_site.record.read().entries == entries_before


@pytest.mark.parametrize("command", ["deploy", "backup"])
def test_unfinished_database_restore_blocks_deploy_and_backup(bench, monkeypatch, command):
    def must_not_run(*_):
        pytest.fail(f"{command} goes ahead")

    bench.data["backup"] = {"repository": str(bench.nodes / "backups"), "images": False}
    bench.save()
    bench.put("control1", "var/lib/b2ct-database-restore.stopped")
    monkeypatch.setattr(Deployment, "decide", must_not_run)
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", must_not_run)
    options = ("--stage", "base") if command == "deploy" else ()
    assert "database restore is not finished" in bench.b2ct(command, *options, code=2).output


def test_leftover_marker_file_does_not_revive_a_removed_fact(bench):
    """Facts are the values that an unfinished operation saves; b2ct 0.3.0 used files.

    Once the record has dropped ``ready``, its old file must not bring it back.
    """
    for name in ("plan", "ready"):
        bench.put("control1", f"var/lib/b2ct/upgrade/{name}", "yes\n")
    with bench.running() as running_site:
        running_site.job("upgrade").note(ready=None)
        for name in ("plan", "ready"):
            bench.put("control1", f"var/lib/b2ct/upgrade/{name}", "yes\n")
        running_site.record.read()
        assert running_site.job("upgrade").facts == {"plan": "yes"}


def test_stale_record_on_a_node_does_not_block_deploying_it(bench, monkeypatch):
    """node3 missed the end of a restore; ``Killed`` shows that the deployment went ahead."""
    bench.data["nodes"]["node3"]["roles"] = ["cache"]
    bench.save()
    with bench.running() as running_site:
        running_site.job("restore").at("a step")
        down_marker = bench.put("node3", "down")
        running_site.job("restore").end()
    down_marker.unlink()
    monkeypatch.setattr(Deployment, "decide", lambda *_: (_ for _ in ()).throw(Killed))
    with pytest.raises(Killed):
        bench.b2ct("deploy", "node3", "--stage", "base")


@pytest.mark.slow
def test_update_started_by_old_release_is_finished(bench, failing_checks):
    """The marker has an earlier boot ID, so node1 has rebooted and only needs its VM back."""
    bench.stage.add_vm("node1")
    bench.b2ct("node drain", "node1")
    marker = bench.put("node1", "var/lib/b2ct/update", "resume an-earlier-start\n")
    bench.b2ct("update")
    assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
        {0: ("node1", "RUNNING")},
        {},
    )
    assert not (marker.exists() or bench.unfinished() or bench.log())


def test_notes_are_shown_after_a_failure():
    work = Work()
    work.steps = [
        Step("one", lambda: work.notes.append("a fingerprint")),
        Step("two", lambda: ["no"]),
    ]
    work.perform()
    assert work.as_text().startswith("note: a fingerprint\nStopped at step 2")


def test_lost_site_lock_fails_the_command_but_keeps_its_report(bench, monkeypatch):
    @contextlib.contextmanager
    def hold_then_lose(*_):
        yield ""
        raise B2ctError("the lock of the site is lost")

    monkeypatch.setattr(site_lock, "hold", hold_then_lose)
    report = json.loads(bench.b2ct("node drain", "node1", "--json", code=1).stdout)
    assert report["steps"][0]["done"] and report["problems"] == ["the lock of the site is lost"]


@pytest.mark.parametrize(
    ("lock_holder", "drain_exit_code"), [("backup", 0), ("disk replace", 0), ("deploy", 2)]
)
def test_drain_may_run_during_backup_but_not_during_deploy(
    bench, monkeypatch, lock_holder, drain_exit_code
):
    """Another b2ct command holds the site's lock; ``node resume`` is refused in every case."""
    with monkeypatch.context() as patch, contextlib.ExitStack() as stack:
        holder = replace(lock.this_process(), command=f"b2ct {lock_holder} torino")
        patch.setattr(lock, "this_process", lambda: holder)
        stack.enter_context(lock.hold(bench.folder, bench.folder))
        patch.undo()
        bench.b2ct("node drain", "node1", code=drain_exit_code)
        bench.b2ct("node resume", "node1", code=2)


@pytest.mark.slow
@pytest.mark.parametrize("backup_has_ended", [False, True])
def test_evacuation_during_backup_locks_out_other_commands(bench, monkeypatch, backup_has_ended):
    """An evacuation may share the site's lock with a backup, but with no third command."""
    with monkeypatch.context() as patch, contextlib.ExitStack() as backup:
        holder = replace(lock.this_process(), command="b2ct backup torino")
        patch.setattr(lock, "this_process", lambda: holder)
        backup.enter_context(lock.hold(bench.folder, bench.folder))
        patch.undo()
        with bench.running() as running_site:
            lock_args = (
                running_site.loaded,
                running_site.vault,
                running_site.login,
                running_site.hosts.connections.__getitem__,
            )
            with locked(*lock_args, command="evacuate"):
                if backup_has_ended:
                    backup.close()
                assert "another run is changing" in bench.b2ct("node drain", "node1", code=2).output
                assert "another run is changing" in bench.b2ct("upgrade", code=2).output
    bench.b2ct("node drain", "node1")


@pytest.mark.parametrize("command_line", ["evacuate a --lost", "shutdown --consent"])
def test_evacuate_lost_and_shutdown_may_run_during_backup(bench, monkeypatch, command_line):
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    command, *arguments = command_line.split()
    holder = replace(lock.this_process(), command="b2ct backup torino")
    with monkeypatch.context() as patch, contextlib.ExitStack() as stack:
        patch.setattr(lock, "this_process", lambda: holder)
        stack.enter_context(lock.hold(bench.folder, bench.folder))
        for planner in ("evacuation.evacuate.recover_building", "switching.shutdown.shutdown"):
            patch.setattr(f"b2ct.maintain.{planner}", lambda *_, **__: Work())
        bench.b2ct(command, *arguments)


@pytest.mark.slow
def test_damaged_record_is_tolerated_while_one_copy_is_intact(bench):
    """Every node has a copy of the record of unfinished operations; control1's is cut first."""
    leave_unfinished(bench, "node drain", "node1")
    bench.put("control1", FILE[1:], '{"format": 1, "ser')
    assert bench.unfinished() == ["node drain node1"]
    for name in ("node1", "node2", "node3"):
        bench.put(name, FILE[1:], "\0")
    assert "no other node has a copy" in bench.b2ct("node resume", "node1", code=2).stderr


@pytest.mark.parametrize("reachable_nodes", [(), ("node1",)])
def test_missing_site_lock_is_reported_only_if_a_node_answers(
    bench, capsys, monkeypatch, reachable_nodes
):
    """No node can create the lock file; if all nodes are down, that needs no warning."""
    monkeypatch.setenv("B2CT_LOCK_FILE", "/no/such/folder/lock")
    for name in bench.data["nodes"].keys() - reachable_nodes:
        bench.put(name, "down")
    with bench.running() as running_site:
        lock_args = (
            running_site.loaded,
            running_site.vault,
            running_site.login,
            running_site.hosts.connections.__getitem__,
        )
        with locked(*lock_args, command="shutdown"):
            assert ("no node keeps the lock" in capsys.readouterr().err) == bool(reachable_nodes)
