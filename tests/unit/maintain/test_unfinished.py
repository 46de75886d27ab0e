"""The record of unfinished work: who reads it, what ends it, and the marks of release 0.3.0."""

from __future__ import annotations

import contextlib
import json
import shlex
from dataclasses import replace

import pytest

from b2ct.deploy import lock, site_lock
from b2ct.deploy.receipts import Receipts
from b2ct.deploy.session import locked
from b2ct.deploy.unfinished import blocking_entries
from b2ct.errors import B2ctError
from b2ct.maintain.work import Step, Work
from b2ct.remote.record import FILE
from tests.support.maintain.fixtures import Killed, killed_after
from tests.support.maintain.keys import make_etc_writable

pytestmark = pytest.mark.integration


def stopped(bench, command, *words):
    """Let a command fail at its last look at node1."""
    by_hand = bench.put("node1", "guests", "by-hand\n")
    bench.b2ct(command, *words, code=1)
    by_hand.write_text("")


def reported(bench):
    return json.loads(bench.b2ct("status", "--json", code=1).stdout)["unfinished"]


@pytest.mark.slow
@pytest.mark.parametrize("words", ["node drain:node1 node2", "evacuate:a", "update:node1"])
def test_status_and_verify_name_the_command_that_ends_it(bench, failing_checks, words):
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    bench.put("node1", "pending", "openssl\n")
    command, rest = words.split(":")
    stopped(bench, command, *rest.split())
    (entry,) = reported(bench)
    assert entry["who"] and entry["since"] and entry["step"]
    assert shlex.split(entry["ends_with"]) == [
        "b2ct",
        *command.split(),
        str(bench.folder),
        *rest.split(),
    ]
    said = bench.b2ct("verify", "--only", "unfinished", code=1).stdout
    assert f"run: b2ct {command} SITE {rest}" in " ".join(said.split())
    bench.b2ct(command, *rest.split())
    bench.b2ct("status")
    bench.b2ct("verify", "--only", "unfinished")


@pytest.mark.slow
def test_later_work_on_a_host_takes_it_out_of_the_earlier(bench, failing_checks):
    stopped(bench, "node drain", "node1", "node2")
    bench.b2ct("node resume", "node2")
    assert reported(bench)[0]["ends_with"].endswith(f"{bench.folder} node1")
    bench.b2ct("node resume", "node1")
    assert not bench.unfinished()


def test_also_if_the_earlier_was_killed_right_after_its_entry(bench, failing_checks):
    with killed_after(1):
        bench.b2ct("node drain", "node1")
    assert bench.unfinished()
    bench.b2ct("node resume", "node1")
    assert not bench.unfinished()


@pytest.mark.slow
def test_a_removal_is_given_up_while_the_site_has_the_node(bench, failing_checks):
    make_etc_writable(bench)
    stopped(bench, "node remove", "node1")
    with bench.running() as running:
        assert blocking_entries(running.record, "ha drill") and not blocking_entries(
            running.record, "upgrade"
        )
    assert "b2ct node resume" in bench.b2ct("give-up", "node", "remove").stdout
    stopped(bench, "node remove", "node1")
    del bench.data["nodes"]["node1"]
    bench.save()
    assert "it has left site.yml" in bench.b2ct("give-up", code=2).stdout


@pytest.mark.parametrize("command", ["node drain", "node remove"])
def test_work_on_hosts_waits_for_a_restore_even_if_some_is_unfinished(bench, command):
    with bench.running() as running:
        running.job(command, "node1").at("a step")
        running.job("restore").at("a step")
    assert "run: b2ct restore" in bench.b2ct(command, "node2", code=2).output


@pytest.mark.slow
def test_it_outlasts_a_node_and_one_that_was_down_brings_nothing_back(bench, failing_checks):
    stopped(bench, "node drain", "node1")
    (bench.nodes / f"control1{FILE}").unlink()
    assert bench.unfinished() == ["node drain node1"]
    down = bench.put("node3", "down")
    bench.b2ct("give-up")
    down.unlink()
    assert "node drain" in (bench.nodes / f"node3{FILE}").read_text()
    assert not bench.unfinished()
    bench.b2ct("verify", "--only", "unfinished")


@pytest.mark.parametrize(
    ("node", "mark", "text", "name"),
    [
        ("node1", "b2ct/update", "resume 1234\n", "update node1"),
        ("control1", "b2ct/restore/choice", "latest\n", "restore"),
        ("control1", "b2ct-database-restore.stopped", "", "database restore"),
        ("control1", "b2ct/upgrade/plan", "{}\n", "upgrade"),
        ("control1", "b2ct/shutdown", "", "shutdown"),
        ("node2", "b2ct/shutdown", "", "startup node2"),
        ("node2", "b2ct/removed/node9", "10.20.0.29 node9", "node remove node9"),
        ("control1", "b2ct/next-key/cluster", "key", "rotate cluster"),
    ],
)
def test_the_marks_of_the_last_release_are_entries(bench, node, mark, text, name):
    bench.put(node, f"var/lib/{mark}", text)
    assert [one["name"] for one in reported(bench)] == [name]
    with bench.running() as running:
        before = dict(running.record.entries)
        running.record.write()
        assert running.record.read().entries == before


@pytest.mark.parametrize("command", ["deploy", "backup"])
def test_a_half_loaded_dump_is_neither_started_nor_saved(bench, monkeypatch, command):
    def goes_ahead(*_):
        pytest.fail(f"{command} goes ahead")

    bench.data["backup"] = {"repository": str(bench.nodes / "backups"), "images": False}
    bench.save()
    bench.put("control1", "var/lib/b2ct-database-restore.stopped")
    monkeypatch.setattr(Receipts, "all_roles", goes_ahead)
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", goes_ahead)
    words = ("--stage", "base") if command == "deploy" else ()
    assert "database restore is not finished" in bench.b2ct(command, *words, code=2).output


def test_a_mark_that_outlasts_its_removal_brings_no_fact_back(bench):
    for name in ("plan", "ready"):
        bench.put("control1", f"var/lib/b2ct/upgrade/{name}", "yes\n")
    with bench.running() as running:
        running.job("upgrade").note(ready=None)
        for name in ("plan", "ready"):
            bench.put("control1", f"var/lib/b2ct/upgrade/{name}", "yes\n")
        running.record.read()
        assert running.job("upgrade").facts == {"plan": "yes"}


def test_a_node_that_was_down_does_not_refuse_its_own_deployment(bench, monkeypatch):
    bench.data["nodes"]["node3"]["roles"] = ["cache"]
    bench.save()
    with bench.running() as running:
        running.job("restore").at("a step")
        down = bench.put("node3", "down")
        running.job("restore").end()
    down.unlink()
    monkeypatch.setattr(Receipts, "all_roles", lambda *_: (_ for _ in ()).throw(Killed))
    with pytest.raises(Killed):
        bench.b2ct("deploy", "--limit", "node3", "--stage", "base")


@pytest.mark.slow
def test_an_update_of_the_last_release_is_finished(bench, failing_checks):
    bench.stage.add_vm("node1")
    bench.b2ct("node drain", "node1")
    mark = bench.put("node1", "var/lib/b2ct/update", "resume an-earlier-start\n")
    bench.b2ct("update")
    assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
        {0: ("node1", "RUNNING")},
        {},
    )
    assert not (mark.exists() or bench.unfinished() or bench.log())


def test_notes_are_shown_after_a_failure():
    work = Work()
    work.steps = [
        Step("one", lambda: work.notes.append("a fingerprint")),
        Step("two", lambda: ["no"]),
    ]
    work.perform()
    assert work.as_text().startswith("note: a fingerprint\nStopped at step 2")


def test_a_lost_lock_is_a_failure_with_a_report(bench, monkeypatch):
    @contextlib.contextmanager
    def lost(*_):
        yield ""
        raise B2ctError("the lock of the site is lost")

    monkeypatch.setattr(site_lock, "hold", lost)
    report = json.loads(bench.b2ct("node drain", "node1", "--json", code=1).stdout)
    assert report["steps"][0]["done"] and report["problems"] == ["the lock of the site is lost"]


@pytest.mark.parametrize(("other", "code"), [("backup", 0), ("disk replace", 0), ("deploy", 2)])
def test_a_backup_does_not_keep_an_emergency_out(bench, monkeypatch, other, code):
    with monkeypatch.context() as patch, contextlib.ExitStack() as stack:
        holder = replace(lock.this_process(), command=f"b2ct {other} torino")
        patch.setattr(lock, "this_process", lambda: holder)
        stack.enter_context(lock.hold(bench.folder, bench.folder))
        patch.undo()
        bench.b2ct("node drain", "node1", code=code)
        bench.b2ct("node resume", "node1", code=2)


@pytest.mark.slow
@pytest.mark.parametrize("backup_has_ended", [False, True])
def test_an_emergency_beside_a_backup_keeps_other_work_out(bench, monkeypatch, backup_has_ended):
    with monkeypatch.context() as patch, contextlib.ExitStack() as backup:
        holder = replace(lock.this_process(), command="b2ct backup torino")
        patch.setattr(lock, "this_process", lambda: holder)
        backup.enter_context(lock.hold(bench.folder, bench.folder))
        patch.undo()
        with bench.running() as it:
            ways = it.loaded, it.vault, it.login, it.hosts.connections.__getitem__
            with locked(*ways, command="evacuate"):
                if backup_has_ended:
                    backup.close()
                assert "another run is changing" in bench.b2ct("node drain", "node1", code=2).output
                assert "another run is changing" in bench.b2ct("upgrade", code=2).output
    bench.b2ct("node drain", "node1")


@pytest.mark.parametrize("words", ["evacuate a --lost", "shutdown --consent"])
def test_a_lost_building_and_a_power_cut_are_emergencies(bench, monkeypatch, words):
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    command, *rest = words.split()
    holder = replace(lock.this_process(), command="b2ct backup torino")
    with monkeypatch.context() as patch, contextlib.ExitStack() as stack:
        patch.setattr(lock, "this_process", lambda: holder)
        stack.enter_context(lock.hold(bench.folder, bench.folder))
        for plan in ("evacuation.evacuate.after_loss", "switching.shutdown.shutdown"):
            patch.setattr(f"b2ct.maintain.{plan}", lambda *_, **__: Work())
        bench.b2ct(command, *rest)


@pytest.mark.slow
def test_a_damaged_copy_stops_nothing_while_another_is_sound(bench):
    stopped(bench, "node drain", "node1")
    bench.put("control1", FILE[1:], '{"format": 1, "ser')
    assert bench.unfinished() == ["node drain node1"]
    for name in ("node1", "node2", "node3"):
        bench.put(name, FILE[1:], "\0")
    assert "no other node has a copy" in bench.b2ct("node resume", "node1", code=2).stderr


@pytest.mark.parametrize("up", [(), ("node1",)])
def test_a_lock_that_no_node_keeps_is_named_if_one_answers(bench, capsys, monkeypatch, up):
    monkeypatch.setenv("B2CT_LOCK_FILE", "/no/such/folder/lock")
    for name in bench.data["nodes"].keys() - up:
        bench.put(name, "down")
    with bench.running() as it:
        ways = it.loaded, it.vault, it.login, it.hosts.connections.__getitem__
        with locked(*ways, command="shutdown"):
            assert ("no node keeps the lock" in capsys.readouterr().err) == bool(up)
