"""Usage accounting: the CPU probe, the counting, the backup of the store, and purging."""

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

T0 = START + DAY


def single_vm_history(*runs, **options):
    """Return a simulated cloud history in which only VM 7 exists, with these runs."""
    return ScriptedOned([ScriptedVm(7, list(runs))], **options)


def every_two_minutes(start, end):
    """Return the times from ``start`` to ``end`` inclusive, in steps of 120 seconds."""
    return range(start, end + 1, 120)


@pytest.mark.slow
def test_counted_usage_of_a_simulated_year_matches_the_true_usage(store):
    """In mid-year a host failure stops several VMs, which oned notices only later.

    The totals are keyed by (month, organisation, user). CPU time may fall short by ``slack``: one
    monitoring interval for each run that stops.
    """
    history = ScriptedOned(random_year_of_vms(60, 6), interval=1800)
    host_failure_at = MONTH_STARTS[6] - HOUR
    interrupted_runs = [
        run
        for vm in history.vms
        for run in vm.runs
        if run.start < host_failure_at - DAY and run.stop > host_failure_at + DAY
    ]
    assert len(interrupted_runs) > 2
    for run in interrupted_runs:
        run.stop, run.noticed = host_failure_at, run.stop
    store.count(history, *range(START, END + DAY, 11 * HOUR))
    counted = {row[:3]: row[3:] for row in store.program.monthly_totals(store.db)["rows"]}
    assert counted.keys() == history.true_usage().keys()
    for key, expected in history.true_usage().items():
        wall, core, _, cpu, memory = counted[key]
        assert (wall, core, memory) == (expected["wall"], expected["core"], expected["memory"]), key
        assert -0.1 <= expected["cpu"] - cpu <= expected["slack"] + 0.1, key


def test_the_history_before_the_first_count_has_no_cpu_time(store):
    """A row is month, organisation, user, then wall, core, measured and CPU seconds.

    The wall time comes from oned's history, but its CPU samples are gone.
    """
    history = ScriptedOned(random_year_of_vms(200, 3)[1:])
    store.count(history, END + DAY)
    rows = store.program.monthly_totals(store.db)["rows"]
    assert {row[:3]: row[3] for row in rows} == {
        key: sums["wall"] for key, sums in history.true_usage().items()
    }
    assert {row[5:7] for row in rows} == {(0, 0)}


def test_count_interrupted_at_any_sql_statement_keeps_correct_totals(store):
    """Each attempt gets one statement further, and is rolled back, until one completes.

    ``totals`` is (wall, CPU) seconds: two runs of 90 s that use one CPU.
    """
    history = single_vm_history(QemuRun(T0, T0 + 90), QemuRun(T0 + 90, T0 + 180))
    store.count(history, T0 + 40)
    for statement_limit in range(1000):
        remaining = iter(range(statement_limit))

        def interruptible_execute(*query, remaining=remaining):
            if next(remaining, None) is None:
                raise KeyboardInterrupt
            return store.db.execute(*query)

        history.now = T0 + 200
        count = store.program.UsageCollector(store.db, history, history.now)
        count.sql = interruptible_execute
        try:
            count.run()
            break
        except KeyboardInterrupt:
            store.db.rollback()
    store.count(history, T0 + 200, T0 + 210)
    assert statement_limit > 20
    assert store.totals == (180, 180)


def test_vm_restart_is_detected_even_if_its_cpu_counter_does_not_drop(store):
    """``totals`` is (wall, CPU) seconds. The VM has two cores, loaded at 10 %, then 100 %."""
    store.count(
        single_vm_history(QemuRun(T0, T0 + 60, 0.1), QemuRun(T0 + 60, T0 + 120, 1)), T0 + 130
    )
    assert store.totals == (120, 12 + 120)


def test_hourly_activity_omits_gaps_and_repeated_samples_and_expires(store):
    """A row is (VM, hour, measured seconds, CPU seconds, network bytes), kept for 101 days.

    The first hour lacks the gap of 600 s, and the 30 s before the first sample. ``totals`` is
    (wall, CPU) seconds.
    """
    gap = range(T0 + 601, T0 + 1200)
    history = single_vm_history(
        QemuRun(T0, T0 + HOUR + 300), QemuRun(T0 + DAY, END), monitoring_gaps=[gap]
    )
    store.count(history, *every_two_minutes(T0, T0 + 3 * HOUR))
    hour = T0 // HOUR
    measured_s = HOUR - 600 - 30
    expected = [(7, hour, measured_s, measured_s, measured_s * 10), (7, hour + 1, 300, 300, 3000)]
    assert store("SELECT * FROM activity") == expected
    assert store.totals == (3900, 3900), "the counter has the CPU time of the gap"
    for days, kept_rows in ((100, expected), (102, [])):
        store.count(history, T0 + days * DAY)
        assert store(f"SELECT * FROM activity WHERE hour < {hour + 9}") == kept_rows


def test_usage_is_caught_up_when_an_unreachable_host_returns(store):
    """Samples stop after 600 s, as if the host had died. An hour later the VM still runs.

    ``totals`` is (wall, CPU) seconds.
    """
    history = single_vm_history(QemuRun(T0, T0 + 600, noticed=END))
    store.count(history, *every_two_minutes(T0, T0 + HOUR))
    assert store.totals == (600, 600)
    store.count(
        single_vm_history(QemuRun(T0, END), monitoring_gaps=[range(T0 + 601, T0 + HOUR)]),
        T0 + HOUR + 120,
    )
    assert store.totals == (3720, 3720)


def test_host_without_probe_samples_is_reported_and_wall_time_still_counts(store):
    """The CPU samples stop after 600 s, but the VM runs for an hour until its host dies.

    ``totals`` is (wall, CPU) seconds.
    """
    history = single_vm_history(
        QemuRun(T0, T0 + HOUR, noticed=END), monitoring_gaps=[range(T0 + 601, END)]
    )
    for now, hosts_without_samples in ((T0 + 600, []), (T0 + HOUR, ["hyper1"])):
        store.count(history, now)
        assert store.program.status(store.db, history, now)["silent"] == hosts_without_samples
    store.count(history, T0 + HOUR + 240, T0 + DAY)
    assert store.totals == (HOUR, 600)


def test_new_owner_is_charged_only_from_the_change_of_ownership(store):
    history = single_vm_history(QemuRun(T0, END))
    store.count(history, T0 + 600)
    history.vms[0].owner = ("alice", "grace")
    store.count(history, T0 + 900)
    rows = store("SELECT user, stop - start, cpu_s FROM span")
    assert rows == [("dirac", 600, 600), ("grace", 300, 300)]


def test_reused_vm_id_is_counted_as_a_different_vm(store):
    """A second VM gets the ID 7, as after a restore. The first is kept under the ID -1.

    The new VM's activity starts with its first sample, after 30 s.
    """
    store.count(single_vm_history(QemuRun(T0, END)), T0 + 600)
    store.count(single_vm_history(QemuRun(T0 + 900, END)), T0 + 1200)
    assert store("SELECT vm, stop - start FROM span") == [(-1, 600), (7, 300)]
    assert store("SELECT measured_s FROM activity WHERE vm = 7") == [(270,)]


def test_clock_set_back_and_store_in_a_newer_format_are_refused(store):
    store.count(single_vm_history(QemuRun(T0, END)), T0 + 600)
    with pytest.raises(store.program.OneError, match="check the clock"):
        store.count(single_vm_history(QemuRun(T0, END)), T0 + 60)
    store.db.executescript("UPDATE meta SET value = 2 WHERE key = 'format'")
    with pytest.raises(store.program.OneError, match="newer b2ct"):
        store.program.open_store(str(store.path))


def test_both_processes_of_a_live_migration_count_once(store, tmp_path):
    """Each sample has a QEMU process (a or b), its age and its CPU seconds.

    The CPU time is 30 s of a and 2 s of b, while the 100 s of wall time count only once.
    """
    (tmp_path / "auth").write_text(LOGIN)
    with Oned(tmp_path / "auth") as oned:
        client = Client(oned)
        now = int(time.time())
        client("one.host.allocate", "hyper1", "kvm", "kvm", -1)
        client.wait_for_state(client("one.vm.allocate", "CPU=1\nMEMORY=64"), 3, 3)
        vm = oned.world.get("vm", 0)
        vm["created"] = now - 100
        vm["history"][0] |= {"STIME": now - 100, "RSTIME": now - 100}
        samples = ["a 10.0 10.0", "b 1.0 1.0", "a 30.0 30.0", "b 21.0 2.0", "nonsense"]
        for index, sample in enumerate(samples):
            monitor(vm, now - 90 + 10 * index, B2CT_CPU=f"1 {sample}", NETRX=0, NETTX=0)
        store.program.UsageCollector(
            store.db, store.program.Client(oned.endpoint, login=LOGIN), now
        ).run()
    assert store.totals == (100, 32)
    assert store("SELECT sum(measured_s) FROM activity")[0][0] <= 30


def test_cpu_probe_matches_the_cpu_time_of_a_real_process(store, tmp_path):
    """A Python process with QEMU's name and arguments plays a guest, and prints its CPU time."""
    (tmp_path / "qemu-kvm-one").symlink_to(os.path.realpath(sys.executable))
    busy_loop = (
        "from time import process_time as t\nwhile t() < .3: pass\nprint(t(), flush=1); input()"
    )
    argv = [
        tmp_path / "qemu-kvm-one",
        "-c",
        busy_loop,
        "-name",
        f"guest=one-{os.getpid()},debug=on",
    ]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as guest:
        own_cpu_s = float(guest.stdout.readline())
        output = subprocess.check_output([sys.executable, FILES / "b2ct-cpu-probe"], text=True)
        guest.communicate(b"\n")
    (encoded,) = re.findall(rf'VM = \[ ID="{os.getpid()}", .*MONITOR="(.*)" \]', output)
    value = base64.b64decode(encoded).decode().split('"')[1]
    assert float(store.program.count.PROBE.fullmatch(value)[3]) == pytest.approx(
        own_cpu_s, abs=0.05
    )


def test_backup_omits_an_open_transaction_and_restore_keeps_the_old_store(
    store, install_fake_program, tmp_path
):
    """The dump is taken while a DELETE is uncommitted, and is then restored twice.

    Each restore keeps the database that it replaces: first the emptied one, then the restored one.
    ``totals`` is (wall, CPU) seconds.
    """
    install_fake_program("runuser", "os.execvp(sys.argv[4], sys.argv[4:])")
    install_fake_program("chown", "")
    script = re.sub("/var/(lib/one|backups)/b2ct", str(tmp_path), (FILES / "store.sh").read_text())
    store.count(single_vm_history(QemuRun(T0, END)), T0 + 600)
    store("DELETE FROM span")
    dump_file = subprocess.check_output(["sh", "-c", script, "", "dump"], text=True).strip()
    store.db.commit()
    for _ in range(2):
        subprocess.run(["sh", "-c", script, "", "load", dump_file], check=True)
    first_kept, second_kept = sorted(tmp_path.glob("usage.db.before-restore-*Z"))
    for file, totals in (
        (store.path, (600, 600)),
        (first_kept, (None, None)),
        (second_kept, (600, 600)),
    ):
        store.db.close()
        store.db = sqlite3.connect(file)
        assert store.totals == totals


@pytest.fixture
def purge_log(install_fake_program, store, tmp_path):
    """Return the file where a fake onedb logs its arguments and the store's total wall time."""
    wall = f"sqlite3.connect('{store.path}').execute('SELECT sum(stop - start) FROM span')"
    file = tmp_path / "purged"
    install_fake_program(
        "onedb", f"import sqlite3\nprint(*sys.argv[1:], *{wall}, file=open('{file}', 'w'))"
    )
    return file


def test_uncounted_vms_are_counted_before_oned_history_is_purged(store, purge_log, monkeypatch):
    """The earlier count missed VM 0, but all five runs of 600 s are stored when onedb runs.

    The purge keeps the last 30 days of 2025.
    """
    monkeypatch.setattr(store.program.answers, "PAGE_SIZE", 2)
    vms = [
        ScriptedVm(vm_id, [QemuRun(T0 + vm_id * DAY, T0 + vm_id * DAY + 600)]) for vm_id in range(5)
    ]
    store.count(ScriptedOned(vms[1:]), END - DAY)
    store.program.purge(store.db, ScriptedOned(vms, END), END, 30)
    assert purge_log.read_text() == "purge-done --end 2025-12-02 00:00:00 UTC (3000,)\n"


@pytest.mark.parametrize("fault", ["no history", "readonly", "at least one day"])
def test_nothing_is_purged_if_counting_fails_or_retention_is_zero(store, purge_log, fault):
    history = single_vm_history(QemuRun(T0, T0 + 600), now=END)
    if fault == "no history":
        history._accounting = lambda *_: ()
    store(f"PRAGMA query_only = {fault == 'readonly'}")
    with pytest.raises((store.program.OneError, sqlite3.Error), match=fault):
        store.program.purge(store.db, history, END, 0 if "day" in fault else 30)
    assert not purge_log.exists()
