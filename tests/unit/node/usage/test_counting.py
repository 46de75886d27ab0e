"""The probe, the counting, the store's backup, and purging."""

import base64
import os
import re
import sqlite3
import subprocess
import sys
import time

import pytest

from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.accounting import monitor
from tests.support.doubles.oned.year import (
    DAY,
    END,
    FILES,
    HOUR,
    MONTH_STARTS,
    START,
    QemuRun,
    ScriptedOned,
    ScriptedVm,
    random_year_of_vms,
)
from tests.support.opennebula.client import LOGIN, Client

T = START + DAY


def one(*runs, **options):
    return ScriptedOned([ScriptedVm(7, list(runs))], **options)


def every(start, end):
    return range(start, end + 1, 120)


@pytest.mark.slow
def test_a_year_equals_the_truth(store):
    past = ScriptedOned(random_year_of_vms(60, 6), interval=1800)
    death = MONTH_STARTS[6] - HOUR
    hit = [
        run
        for machine in past.vms
        for run in machine.runs
        if run.start < death - DAY and run.stop > death + DAY
    ]
    assert len(hit) > 2
    for run in hit:
        run.stop, run.noticed = death, run.stop
    store.count(past, *range(START, END + DAY, 11 * HOUR))
    counted = {row[:3]: row[3:] for row in store.program.monthly_totals(store.db)["rows"]}
    assert counted.keys() == past.true_usage().keys()
    for key, true in past.true_usage().items():
        wall, core, _, cpu, memory = counted[key]
        assert (wall, core, memory) == (true["wall"], true["core"], true["memory"]), key
        assert -0.1 <= true["cpu"] - cpu <= true["slack"] + 0.1, key


def test_the_history_before_the_first_count_has_no_cpu_time(store):
    past = ScriptedOned(random_year_of_vms(200, 3)[1:])
    store.count(past, END + DAY)
    rows = store.program.monthly_totals(store.db)["rows"]
    assert {row[:3]: row[3] for row in rows} == {k: v["wall"] for k, v in past.true_usage().items()}
    assert {row[5:7] for row in rows} == {(0, 0)}


def test_a_run_may_end_at_any_statement(store):
    past = one(QemuRun(T, T + 90), QemuRun(T + 90, T + 180))
    store.count(past, T + 40)
    for allowed in range(1000):
        left = iter(range(allowed))

        def execute(*query, left=left):
            if next(left, None) is None:
                raise KeyboardInterrupt
            return store.db.execute(*query)

        past.now = T + 200
        count = store.program.UsageCollector(store.db, past, past.now)
        count.sql = execute
        try:
            count.run()
            break
        except KeyboardInterrupt:
            store.db.rollback()
    store.count(past, T + 200, T + 210)
    assert allowed > 20
    assert store.totals == (180, 180)


def test_a_restart_is_seen_although_the_counter_has_not_dropped(store):
    store.count(one(QemuRun(T, T + 60, 0.1), QemuRun(T + 60, T + 120, 1)), T + 130)
    assert store.totals == (120, 12 + 120)


def test_activity_leaves_out_gaps_and_stale_repeats(store):
    gap = range(T + 601, T + 1200)
    past = one(QemuRun(T, T + HOUR + 300), QemuRun(T + DAY, END), monitoring_gaps=[gap])
    store.count(past, *every(T, T + 3 * HOUR))
    hour = T // HOUR
    seconds = HOUR - 600 - 30
    expected = [(7, hour, seconds, seconds, seconds * 10), (7, hour + 1, 300, 300, 3000)]
    assert store("SELECT * FROM activity") == expected
    assert store.totals == (3900, 3900), "the counter has the CPU time of the gap"
    for days, kept in ((100, expected), (102, [])):
        store.count(past, T + days * DAY)
        assert store(f"SELECT * FROM activity WHERE hour < {hour + 9}") == kept


def test_a_host_that_was_only_cut_off_loses_nothing(store):
    past = one(QemuRun(T, T + 600, noticed=END))
    store.count(past, *every(T, T + HOUR))
    assert store.totals == (600, 600)
    store.count(one(QemuRun(T, END), monitoring_gaps=[range(T + 601, T + HOUR)]), T + HOUR + 120)
    assert store.totals == (3720, 3720)


def test_a_silent_probe_is_named_and_is_no_dead_host(store):
    past = one(QemuRun(T, T + HOUR, noticed=END), monitoring_gaps=[range(T + 601, END)])
    for now, silent in ((T + 600, []), (T + HOUR, ["hyper1"])):
        store.count(past, now)
        assert store.program.status(store.db, past, now)["silent"] == silent
    store.count(past, T + HOUR + 240, T + DAY)
    assert store.totals == (HOUR, 600)


def test_a_new_owner_gets_only_what_follows(store):
    past = one(QemuRun(T, END))
    store.count(past, T + 600)
    past.vms[0].owner = ("alice", "grace")
    store.count(past, T + 900)
    rows = store("SELECT user, stop - start, cpu_s FROM span")
    assert rows == [("dirac", 600, 600), ("grace", 300, 300)]


def test_an_id_that_is_used_again_is_another_machine(store):
    store.count(one(QemuRun(T, END)), T + 600)
    store.count(one(QemuRun(T + 900, END)), T + 1200)
    assert store("SELECT vm, stop - start FROM span") == [(-1, 600), (7, 300)]
    assert store("SELECT measured_s FROM activity WHERE vm = 7") == [(270,)]


def test_a_wrong_clock_and_a_newer_store_are_refused(store):
    store.count(one(QemuRun(T, END)), T + 600)
    with pytest.raises(store.program.OneError, match="check the clock"):
        store.count(one(QemuRun(T, END)), T + 60)
    store.db.executescript("UPDATE meta SET value = 2 WHERE key = 'format'")
    with pytest.raises(store.program.OneError, match="newer b2ct"):
        store.program.open_store(str(store.path))


def test_both_processes_of_a_live_migration_count_once(store, tmp_path):
    (tmp_path / "auth").write_text(LOGIN)
    with Oned(tmp_path / "auth") as oned:
        call = Client(oned)
        now = int(time.time())
        call("one.host.allocate", "hyper1", "kvm", "kvm", -1)
        call.wait_for_state(call("one.vm.allocate", "CPU=1\nMEMORY=64"), 3, 3)
        machine = oned.world.get("vm", 0)
        machine["created"] = now - 100
        machine["history"][0] |= {"STIME": now - 100, "RSTIME": now - 100}
        samples = ["a 10.0 10.0", "b 1.0 1.0", "a 30.0 30.0", "b 21.0 2.0", "nonsense"]
        for number, text in enumerate(samples):
            monitor(machine, now - 90 + 10 * number, B2CT_CPU=f"1 {text}", NETRX=0, NETTX=0)
        store.program.UsageCollector(
            store.db, store.program.Client(oned.endpoint, login=LOGIN), now
        ).run()
    assert store.totals == (100, 32)
    assert store("SELECT sum(measured_s) FROM activity")[0][0] <= 30


def test_the_probe_agrees_with_a_process(store, tmp_path):
    (tmp_path / "qemu-kvm-one").symlink_to(os.path.realpath(sys.executable))
    work = "from time import process_time as t\nwhile t() < .3: pass\nprint(t(), flush=1); input()"
    argv = [tmp_path / "qemu-kvm-one", "-c", work, "-name", f"guest=one-{os.getpid()},debug=on"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as guest:
        own = float(guest.stdout.readline())
        output = subprocess.check_output([sys.executable, FILES / "b2ct-cpu-probe"], text=True)
        guest.communicate(b"\n")
    (encoded,) = re.findall(rf'VM = \[ ID="{os.getpid()}", .*MONITOR="(.*)" \]', output)
    value = base64.b64decode(encoded).decode().split('"')[1]
    assert float(store.program.count.PROBE.fullmatch(value)[3]) == pytest.approx(own, abs=0.05)


def test_a_backup_has_no_half_transaction_and_comes_back(store, install_fake_program, tmp_path):
    install_fake_program("runuser", "os.execvp(sys.argv[4], sys.argv[4:])")
    install_fake_program("chown", "")
    script = re.sub("/var/(lib/one|backups)/b2ct", str(tmp_path), (FILES / "store.sh").read_text())
    store.count(one(QemuRun(T, END)), T + 600)
    store("DELETE FROM span")
    copy = subprocess.check_output(["sh", "-c", script, "", "dump"], text=True).strip()
    store.db.commit()
    for _ in range(2):
        subprocess.run(["sh", "-c", script, "", "load", copy], check=True)
    first, second = sorted(tmp_path.glob("usage.db.before-restore-*Z"))
    for file, totals in ((store.path, (600, 600)), (first, (None, None)), (second, (600, 600))):
        store.db.close()
        store.db = sqlite3.connect(file)
        assert store.totals == totals


@pytest.fixture
def purged(install_fake_program, store, tmp_path):
    """A file with onedb's arguments, and the wall time that was on disk when it ran."""
    wall = f"sqlite3.connect('{store.path}').execute('SELECT sum(stop - start) FROM span')"
    file = tmp_path / "purged"
    install_fake_program(
        "onedb", f"import sqlite3\nprint(*sys.argv[1:], *{wall}, file=open('{file}', 'w'))"
    )
    return file


def test_what_the_store_has_missed_is_counted_before_it_is_purged(store, purged, monkeypatch):
    monkeypatch.setattr(store.program.answers, "PAGE_SIZE", 2)
    machines = [ScriptedVm(n, [QemuRun(T + n * DAY, T + n * DAY + 600)]) for n in range(5)]
    store.count(ScriptedOned(machines[1:]), END - DAY)
    store.program.purge(store.db, ScriptedOned(machines, END), END, 30)
    assert purged.read_text() == "purge-done --end 2025-12-02 00:00:00 UTC (3000,)\n"


@pytest.mark.parametrize("fault", ["no history", "readonly", "at least one day"])
def test_nothing_is_purged_without_counting(store, purged, fault):
    past = one(QemuRun(T, T + 600), now=END)
    if fault == "no history":
        past._accounting = lambda *_: ()
    store(f"PRAGMA query_only = {fault == 'readonly'}")
    with pytest.raises((store.program.OneError, sqlite3.Error), match=fault):
        store.program.purge(store.db, past, END, 0 if "day" in fault else 30)
    assert not purged.exists()
