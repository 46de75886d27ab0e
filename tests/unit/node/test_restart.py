"""Restarting a service of the HA pair neither alarms Pacemaker nor starts a stopped service."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from b2ct.model.opennebula.lines import LINES
from b2ct.shared.node import packing
from b2ct.shared.node.client import OneError
from b2ct.shared.node.programs import follow_database, kept_config, restart, transfers

ROLES = Path(__file__).parents[3] / "roles"
FAKE_COMMAND = """#!/bin/sh
case "${0##*/} $*" in
"systemctl is-active "*) [ -e "$LOG.stopped" ] || echo "${STATE%%,*}" ;;
"systemctl list-jobs "*) case $STATE in *,*) echo "7 $3 ${STATE#*,} running" ;; esac ;;
"systemctl restart "*) echo restart >>"$LOG"; eval "$RESTART" ;;
*--query-xml) [ "$2" = b2ct-unit-opennebula ] ;;
*"maintenance --lifetime reboot --update true") echo pause >>"$LOG" ;;
*"maintenance --lifetime reboot --delete") echo resume >>"$LOG" ;;
esac
"""
RESTART_IN_MAINTENANCE = ["pause", "restart", "resume"]


@pytest.mark.parametrize(
    ("has_pacemaker", "unit", "state", "restart_script", "exit_code", "expected_calls"),
    [
        (True, "opennebula", "active", "true", 0, RESTART_IN_MAINTENANCE),
        (True, "opennebula", "active", "false", 1, RESTART_IN_MAINTENANCE),
        (True, "opennebula", "active", "kill $PPID", 1, RESTART_IN_MAINTENANCE),
        (True, "opennebula", "inactive", "true", 0, []),
        (True, "other", "active", "true", 0, ["restart"]),
        (False, "opennebula", "activating", "true", 0, ["restart"]),
        (False, "opennebula", "inactive", "true", 0, []),
        # The word after the comma is systemd's pending job for the unit.
        (True, "opennebula", "deactivating,restart", "true", 0, RESTART_IN_MAINTENANCE),
        (False, "opennebula", "active,stop", "true", 0, []),
        # The HA pair fails over during the first restart.
        (False, "mariadb opennebula", "active", ': >"$LOG.stopped"', 0, ["restart"]),
    ],
)
def test_only_running_units_restart_and_pacemaker_is_paused_meanwhile(
    tmp_path, has_pacemaker, unit, state, restart_script, exit_code, expected_calls
):
    """Only the unit ``opennebula`` is a Pacemaker resource; the fake commands log each step.

    ``state`` is what systemctl reports. ``restart_script`` runs as the restart, and may fail or
    signal the program. Maintenance mode must end even then.
    """
    for name in ["systemctl", *["crm_resource", "crm_attribute"] * has_pacemaker]:
        (tmp_path / name).write_text(FAKE_COMMAND)
        (tmp_path / name).chmod(0o755)
    log = tmp_path / "log"
    log.touch()
    environment = {
        "PATH": str(tmp_path),
        "LOG": str(log),
        "STATE": state,
        "RESTART": restart_script,
    }
    argv = [sys.executable, "-I", "-", *unit.split()]
    result = subprocess.run(
        argv, input=packing.script("restart"), text=True, env=environment, check=False
    )
    assert (result.returncode, log.read_text().split()) == (exit_code, expected_calls)


#: A unit that runs if its file says "good", fails at once with "bad", and soon after with "late".
FAKE_SYSTEMD = """#!/bin/sh
case "${0##*/} $1 $2" in
"systemctl is-active "* | *ActiveState) cat state ;;
*InvocationID) cat starts ;;
*=Type) echo "$TYPE" ;;
"systemctl restart "* | "systemctl start "* | "systemctl reload "*)
    echo "$1 $(cat unit.conf)" >>starts
    if grep -q good unit.conf; then echo active; else echo failed; fi >state
    ! grep -q bad unit.conf ;;
journalctl*) printf 'unknown value: %s\\033\\n' "$(cat unit.conf)" ;;
esac
"""


@pytest.fixture
def unit(tmp_path, monkeypatch):
    """Simulate the running unit "unit", keep its files, and return its main file."""
    for name in ("systemctl", "journalctl"):
        (tmp_path / name).write_text(FAKE_SYSTEMD)
        (tmp_path / name).chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setenv("TYPE", "simple")
    monkeypatch.setattr(kept_config, "FOLDER", tmp_path / "kept")
    monkeypatch.setattr(restart, "SETTLE_S", 0)
    Path("state").write_text("active")
    Path("starts").touch()
    file = tmp_path / "unit.conf"
    file.write_text("good")
    file.chmod(0o640)
    kept_config.keep("unit", [str(file), str(tmp_path / "added.conf")])
    return file


@pytest.mark.parametrize("action", ["restart", "reload"])
@pytest.mark.parametrize("text", ["bad", "late"])
def test_rejected_configuration_is_undone_and_the_units_error_is_shown(unit, capsys, action, text):
    unit.write_text(text)
    Path("added.conf").touch()
    assert restart.apply(action, ["unit"]) == restart.RESTORED
    assert Path("starts").read_text().splitlines() == [f"{action} {text}", "restart good"]
    assert (unit.read_text(), unit.stat().st_mode & 0o777) == ("good", 0o640)
    assert not Path("added.conf").exists()
    error = capsys.readouterr().err
    assert f"unknown value: {text}?" in error
    assert "unit runs again" in error


def test_accepted_configuration_stays_and_no_copy_is_left(unit):
    unit.write_text("good, too")
    assert restart.apply("restart", ["unit"]) == 0
    assert unit.read_text() == "good, too"
    assert list(kept_config.FOLDER.iterdir()) == []


@pytest.mark.parametrize(("state", "action"), [("active", "restart"), ("failed", "start")])
def test_file_of_an_interrupted_run_does_not_count_as_working(unit, state, action):
    unit.write_text("bad")
    Path("state").write_text(state)
    kept_config.keep("unit", [str(unit)])
    assert restart.apply(action, ["unit"]) == restart.RESTORED
    assert unit.read_text() == "good"


def test_copy_from_before_the_units_last_start_is_replaced(unit):
    unit.write_text("good, by hand")
    Path("starts").write_text("restart by hand\n")
    kept_config.keep("unit", [str(unit)])
    unit.write_text("bad")
    assert restart.apply("restart", ["unit"]) == restart.RESTORED
    assert unit.read_text() == "good, by hand"


@pytest.mark.parametrize(("text", "expected"), [("good, too", "good, too"), ("bad", "good")])
def test_standbys_copy_is_renewed_only_if_the_active_node_has_accepted_the_change(
    unit, monkeypatch, tmp_path, text, expected
):
    """A run changes both nodes' files, and is killed before it has settled the standby's copy."""
    files = [str(unit), str(tmp_path / "added.conf")]
    standby_file = tmp_path / "standby.conf"
    standby_file.write_text("good")

    def on_standby(function, *arguments):
        Path("state").write_text("inactive")
        with monkeypatch.context() as patch:
            patch.setattr(kept_config, "FOLDER", tmp_path / "standby")
            function("unit", *arguments)
        Path("state").write_text("active")

    for new_text in (text, "bad again"):
        on_standby(
            kept_config.keep_on_standby, [str(standby_file)], kept_config.keep("unit", files)
        )
        unit.write_text(new_text)
        standby_file.write_text(new_text)
        restart.apply("restart", ["unit"])
    on_standby(kept_config.restore)
    assert (unit.read_text(), standby_file.read_text()) == (expected, expected)


def test_oned_that_starts_but_does_not_answer_gets_its_former_file_back(unit, monkeypatch):
    def silent_client():
        raise OneError("timed out")

    monkeypatch.setattr(restart, "ONED", "unit")
    monkeypatch.setattr(restart, "Client", silent_client)
    monkeypatch.setattr(restart, "_ANSWER_TIMEOUT_S", -1)
    unit.write_text("good, but hangs")
    assert restart.apply("restart", ["unit"]) == restart.RESTORED
    assert unit.read_text() == "good"


def test_oneds_new_errors_are_shown_from_its_log_file(unit, capsys, monkeypatch, tmp_path):
    log = tmp_path / "oned.log"
    log.write_text("Mon [Z0][ONE][E]: old\n")
    monkeypatch.setattr(restart, "_LOG_FILES", {"unit": log})
    fake = FAKE_SYSTEMD.replace("    ! grep", "    echo 'Tue [Z0][ONE][E]: new' >>oned.log; ! grep")
    (tmp_path / "systemctl").write_text(fake)
    unit.write_text("bad")
    restart.apply("restart", ["unit"])
    error = capsys.readouterr().err
    assert "[E]: new" in error and "[E]: old" not in error


@pytest.mark.parametrize("restarted_meanwhile", [False, True])
def test_after_mariadbs_start_oned_restarts_only_when_its_transfers_have_ended(
    unit, monkeypatch, tmp_path, restarted_meanwhile
):
    (tmp_path / "systemd-run").write_text('#!/bin/sh\necho "$@" >later\n')
    (tmp_path / "systemd-run").chmod(0o755)
    answers = [{"VM 7": "a"}, {"VM 7": "a"}, {}]

    def find(*_):
        assert "restart good" not in Path("starts").read_text()
        if restarted_meanwhile and len(answers) == 2:
            Path("starts").write_text("by hand\n")
        return answers.pop(0)

    monkeypatch.setattr(transfers, "find", find)
    monkeypatch.setattr(transfers, "PAUSE_S", 0)
    monkeypatch.setattr(sys, "argv", ["follow"])
    assert follow_database.main() == 0
    assert Path("later").read_text().endswith(" follow --wait\n")
    monkeypatch.setattr(sys, "argv", ["follow", "--wait"])
    assert follow_database.main() == 0
    assert Path("starts").read_text() == ("by hand\n" if restarted_meanwhile else "restart good\n")


def test_no_handler_restarts_an_ha_service_directly_with_systemd():
    """Pacemaker would take such a restart for a failure."""
    ha_units = {unit for line in LINES.values() for unit in line.units}
    ha_units |= {"b2ct-vm-gateway", "{{ __mariadb_service }}"}
    offending_handlers = []
    for file in ROLES.glob("*/handlers/main.yml"):
        for handler in yaml.safe_load(file.read_text()):
            service = handler.get("ansible.builtin.systemd_service", {})
            argv = handler.get("ansible.builtin.command", {}).get("argv", [])
            restarted_names = [service["name"]] if service.get("state") == "restarted" else []
            restarted_names += argv if argv[:1] == ["systemctl"] else []
            restarted_ha_units = ha_units & {
                name.removesuffix(".service") for name in restarted_names
            }
            if restarted_ha_units and "list-jobs" not in argv:
                offending_handlers.append(handler["name"])
    assert offending_handlers == []
