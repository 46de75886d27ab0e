"""Restarting a service of the HA pair is no failure for Pacemaker, and starts nothing twice."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from b2ct.model.opennebula.lines import LINES
from b2ct.node import packing

ROLES = Path(__file__).parents[3] / "roles"
PROGRAM = """#!/bin/sh
case "${0##*/} $*" in
"systemctl is-active "*) [ -e "$LOG.stopped" ] || echo "${STATE%%,*}" ;;
"systemctl list-jobs "*) case $STATE in *,*) echo "7 $3 ${STATE#*,} running" ;; esac ;;
"systemctl restart "*) echo restart >>"$LOG"; eval "$RESTART" ;;
*--query-xml) [ "$2" = b2ct-unit-opennebula ] ;;
*"maintenance --lifetime reboot --update true") echo pause >>"$LOG" ;;
*"maintenance --lifetime reboot --delete") echo resume >>"$LOG" ;;
esac
"""
PAUSED = ["pause", "restart", "resume"]


@pytest.mark.parametrize(
    ("pacemaker", "unit", "state", "restart", "code", "expected"),
    [
        (True, "opennebula", "active", "true", 0, PAUSED),
        (True, "opennebula", "active", "false", 1, PAUSED),
        (True, "opennebula", "active", "kill $PPID", 1, PAUSED),
        (True, "opennebula", "inactive", "true", 0, []),
        (True, "other", "active", "true", 0, ["restart"]),
        (False, "opennebula", "activating", "true", 0, ["restart"]),
        (False, "opennebula", "inactive", "true", 0, []),
        # After the comma: the job that systemd has for the unit.
        (True, "opennebula", "deactivating,restart", "true", 0, PAUSED),
        (False, "opennebula", "active,stop", "true", 0, []),
        # The pair switches over during the first restart.
        (False, "mariadb opennebula", "active", ': >"$LOG.stopped"', 0, ["restart"]),
    ],
)
def test_restart(tmp_path, pacemaker, unit, state, restart, code, expected):
    for name in ["systemctl", *["crm_resource", "crm_attribute"] * pacemaker]:
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    log = tmp_path / "log"
    log.touch()
    variables = {"PATH": str(tmp_path), "LOG": str(log), "STATE": state, "RESTART": restart}
    argv = [sys.executable, "-I", "-", *unit.split()]
    done = subprocess.run(
        argv, input=packing.script("restart"), text=True, env=variables, check=False
    )
    assert (done.returncode, log.read_text().split()) == (code, expected)


def test_no_handler_restarts_a_service_of_the_pair_directly():
    units = {unit for line in LINES.values() for unit in line.units}
    units |= {"b2ct-vm-gateway", "{{ __mariadb_service }}"}
    direct = []
    for file in ROLES.glob("*/handlers/main.yml"):
        for handler in yaml.safe_load(file.read_text()):
            service = handler.get("ansible.builtin.systemd_service", {})
            argv = handler.get("ansible.builtin.command", {}).get("argv", [])
            names = [service["name"]] if service.get("state") == "restarted" else []
            names += argv if argv[:1] == ["systemctl"] else []
            is_of_pair = units & {name.removesuffix(".service") for name in names}
            if is_of_pair and "not mariadb_failover" not in handler.get("when", ()):
                direct.append(handler["name"])
    assert direct == []
