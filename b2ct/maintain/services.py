"""Stop and start OpenNebula on a lone control node or a pair, without a failover."""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, step_of, until_none
from b2ct.model import Role
from b2ct.model.opennebula.lines import LINES, Line
from b2ct.opennebula.oned import RefusedError, open_oned

#: A control node has this file from :func:`stop_opennebula` until :func:`start_opennebula`.
STOPPED: Final = "/var/lib/b2ct/opennebula-stopped"
_LIMIT_S: Final = 900.0
_ANSWER_S: Final = 180.0
#: opennebula.service and FireEdge want these.
_WANTED: Final = ("opennebula-hem", "opennebula-ssh-agent", "opennebula-guacd")


def stop_opennebula(running: RunningSite) -> None:
    """Stop OpenNebula on all control nodes. Virtual machines and the database go on.

    It stays stopped until :func:`start_opennebula`, also after a restart, a failover or the
    installation of a package. Pacemaker also stops the site's own units of the pair.
    """
    running.wait_for_transfers(running.site.with_role(Role.CONTROL))
    units = {*_WANTED, *(unit for line in LINES.values() for unit in line.units)}
    for name, part in _parts(running):
        _do(running, name, "stop", part, sorted(units))


def start_opennebula(
    running: RunningSite, line: Line | None = None, logins: Sequence[str] = ()
) -> None:
    """Start OpenNebula on the active control node, and wait until oned answers.

    :param line: the installed release line, if it is not that of site.yml.
    :param logins: ``user:password`` to try if oned refuses oneadmin's file, which then gets it.
    """
    units = [*(line or running.site.opennebula.line).units, "opennebula-hem"]
    for name, part in reversed(_parts(running)):
        _do(running, name, "start", part, units)

    def silent() -> list[str]:
        try:
            with running.oned() as oned:
                oned.call("one.system.version")
        except RefusedError as error:
            return [] if any(_take_login(running, one) for one in logins) else [error.message]
        except B2ctError as error:
            return [error.message]
        return []

    if found := until_none(silent, _ANSWER_S):
        raise B2ctError(found[0], "see /var/log/one/oned.log there")


def release_opennebula(running: RunningSite) -> None:
    """Undo the masks of :func:`stop_opennebula`, and start nothing."""
    for name in running.site.with_role(Role.CONTROL):
        _do(running, name, "start", "standby", [])


def _take_login(running: RunningSite, login: str) -> bool:
    front = running.frontend()
    # The module opennebula_login looks at this name too, if a run ends in between.
    trial = replace(front, auth_file=f"{front.auth_file}.next")
    file = shlex.quote(front.auth_file)
    new = shlex.quote(trial.auth_file)
    running.hosts.run(front.name, f"cp -p {file} {new} && tail -n 1 >{new}", feed=login)
    with contextlib.suppress(RefusedError), open_oned(running.hosts, trial) as oned:
        oned.call("one.system.version")
        # The service that runs the hooks reads the password only at its start.
        take = f"mv {new} {file} && {{ systemctl restart opennebula-hem || :; }}"
        running.run(front.name, "keep oneadmin's password", take)
        return True
    running.hosts.run(front.name, f"rm -f {new}")
    return False


def _parts(running: RunningSite) -> list[tuple[str, str]]:
    active = running.frontend().name
    others = [name for name in running.site.with_role(Role.CONTROL) if name != active]
    return [(active, "active"), *((name, "standby") for name in others)]


def _do(running: RunningSite, name: str, verb: str, part: str, units: list[str]) -> None:
    if verb == "start":
        upgrade_facts = running.job("upgrade").facts
        if "stopped" in upgrade_facts and "ready" not in upgrade_facts:
            raise B2ctError("an upgrade of OpenNebula is not finished", "run b2ct upgrade")
    words = (verb, part, *(f"{unit}.service" for unit in units))
    script = step_of("opennebula_frontend", "services.sh", *words)
    running.run(name, f"{verb} OpenNebula", script, _LIMIT_S)
