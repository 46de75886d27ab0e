"""Rotate the serveradmin password, which the web interfaces, OneGate and OneFlow use.

They act for users with it. FireEdge's cookie holds a token that is derived from this password and
lasts for hours. A new password invalidates all tokens at once.
"""

from __future__ import annotations

import shlex
from functools import partial
from typing import Final

from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Step, Work
from b2ct.shared.node import packing

#: With the argument "new" this script sets a new password in oned and prints it; otherwise it reads
#: the password.
_PROGRAM: Final = packing.script("oned_serveradmin")
_TIMEOUT_S: Final = 300.0


def serveradmin_password(running: RunningSite) -> Work:
    """Plan the rotation of serveradmin's password.

    A standby node that is down does not block it, because banning a user is urgent.
    """
    work = Work()
    title = "Replace serveradmin's password, and restart the web services: everybody logs in again"
    work.steps.append(Step(title, partial(_replace_password, running, work)))
    return work


def _replace_password(running: RunningSite, work: Work) -> None:
    """Set a new password, copy it to the standby node, and restart the web services.

    In an HA pair, the node program ``restart`` restarts them without causing a failover. A standby
    node that cannot take the password only gets a note in ``work``.
    """
    frontend = running.frontend()
    password_command = frontend.command(_PROGRAM)
    units = " ".join(service.unit for service in running.site.opennebula.line.services)
    # The units allow three starts a minute; reset-failed clears that count. A restart gives
    # b2ct-guard a new secret; a site deployed by an earlier release has no guard.
    restart_guard = "systemctl try-restart b2ct-guard.service 2>/dev/null"
    restart_program = "systemctl try-restart"
    if running.site.ha:
        restart_program = shlex.join(["python3", "-I", "-c", packing.script("restart")])
    restart_script = f"{restart_guard}; systemctl reset-failed {units}; {restart_program} {units}"
    try:
        password = running.run(
            frontend.name, "change serveradmin", f"{password_command} new", _TIMEOUT_S
        )
        standby_commands = {
            name: password_command for name in running.site.ha_nodes if name != frontend.name
        }
        work.notes += [
            f"{name} lacks the new password ({result.reason}); before it takes over, run:"
            f" {running.command('rotate')} serveradmin"
            for name, result in running.hosts.run_each(standby_commands, feed=password).items()
            if result.code != 0
        ]
    finally:
        # The restart ends the sessions that the services hold in memory, even if the password did
        # not change.
        running.run(frontend.name, "restart the web services", restart_script, _TIMEOUT_S)
