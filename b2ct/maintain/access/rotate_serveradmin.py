"""Replace the password with which the web interfaces, OneGate and OneFlow act for users.

FireEdge's cookie holds a token that is made with it, and lasts for hours. A new password ends all
tokens at once.
"""

from __future__ import annotations

import shlex
from functools import partial
from typing import Final

from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Step, Work
from b2ct.node import packing

#: With the argument "new" it changes the password in oned, and prints it; else it reads it.
_PROGRAM: Final = packing.script("oned_serveradmin")
_LIMIT_S: Final = 300.0


def serveradmin_password(running: RunningSite) -> Work:
    """Plan the change. A standby that is down does not hold it up, because a ban is urgent."""
    work = Work()
    title = "Replace serveradmin's password, and restart the web services: everybody logs in again"
    work.steps.append(Step(title, partial(_replace, running, work)))
    return work


def _replace(running: RunningSite, work: Work) -> None:
    front = running.frontend()
    change = shlex.join(["python3", "-c", _PROGRAM, front.endpoint, front.auth_file, front.ca_file])
    units = " ".join(one.unit for one in running.site.opennebula.line.services)
    # The units allow three starts in a minute; reset-failed clears that count.
    # A restart gives the guard a new secret; a site that an earlier release has deployed has none.
    guard = "systemctl try-restart b2ct-guard.service 2>/dev/null"
    restarter = "systemctl try-restart"
    if running.site.ha:
        restarter = shlex.join(["python3", "-I", "-c", packing.script("restart")])
    restart = f"{guard}; systemctl reset-failed {units}; {restarter} {units}"
    try:
        password = running.run(front.name, "change serveradmin", f"{change} new", _LIMIT_S)
        standby = {name: change for name in running.site.ha_nodes if name != front.name}
        work.notes += [
            f"{name} lacks the new password ({done.reason}); before it takes over, run:"
            f" {running.command('rotate')} serveradmin"
            for name, done in running.hosts.run_each(standby, feed=password).items()
            if done.code != 0
        ]
    finally:
        # This ends the sessions in their memory, even if the password has stayed.
        running.run(front.name, "restart the web services", restart, _LIMIT_S)
