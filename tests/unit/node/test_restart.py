"""Restarting a service of the HA pair neither alarms Pacemaker nor starts a stopped service."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from b2ct.model.opennebula.lines import LINES
from b2ct.node import packing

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


def test_no_handler_restarts_an_ha_service_directly_with_systemd():
    """Pacemaker would take such a restart for a failure.

    A handler that runs only without MariaDB failover is exempt.
    """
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
            if restarted_ha_units and "not mariadb_failover" not in handler.get("when", ()):
                offending_handlers.append(handler["name"])
    assert offending_handlers == []
