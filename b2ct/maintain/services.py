"""Stop and start OpenNebula on a single control node or an HA pair, without a failover."""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, role_script_command, wait_until_ok
from b2ct.model import Role
from b2ct.model.opennebula.lines import LINES, ReleaseLine
from b2ct.opennebula.oned import RefusedError, open_oned

#: A control node has this file from :func:`stop_opennebula` until :func:`start_opennebula`.
STOPPED_FLAG_FILE: Final = "/var/lib/b2ct/opennebula-stopped"
_SCRIPT_TIMEOUT_S: Final = 900.0
_ANSWER_S: Final = 180.0
#: The units that opennebula.service and FireEdge pull in with Wants=.
_WANTED_UNITS: Final = ("opennebula-hem", "opennebula-ssh-agent", "opennebula-guacd")


def stop_opennebula(running: RunningSite) -> None:
    """Stop OpenNebula on all control nodes. The VMs and the database keep running.

    It stays stopped until :func:`start_opennebula`, also after a restart, a failover or the
    installation of a package. Pacemaker also stops the site's own units of the pair.
    """
    running.wait_for_transfers(running.site.with_role(Role.CONTROL))
    units = {*_WANTED_UNITS, *(unit for line in LINES.values() for unit in line.units)}
    for name, ha_state in _control_node_states(running):
        _run_services_script(running, name, "stop", ha_state, sorted(units))


def start_opennebula(
    running: RunningSite, line: ReleaseLine | None = None, logins: Sequence[str] = ()
) -> None:
    """Start OpenNebula on the active control node, and wait until oned answers.

    ``line`` is the installed release line, if it differs from site.yml's. ``logins`` are
    ``user:password`` strings to try if oned refuses oneadmin's auth file; the first that works is
    written to that file.
    """
    units = [*(line or running.site.opennebula.line).units, "opennebula-hem"]
    for name, ha_state in reversed(_control_node_states(running)):
        _run_services_script(running, name, "start", ha_state, units)

    def oned_problems() -> list[str]:
        """Return why oned is not usable yet; empty once it accepts oneadmin's login.

        If oned refuses the auth file, as it may after a restore, the other ``logins`` are tried.
        """
        try:
            with running.oned() as oned:
                oned.call("one.system.version")
        except RefusedError as error:
            if not any(_adopt_credentials(running, login) for login in logins):
                return [error.message]
        except B2ctError as error:
            return [error.message]
        return []

    if problems := wait_until_ok(oned_problems, _ANSWER_S):
        raise B2ctError(problems[0], "see /var/log/one/oned.log there")


def unmask_opennebula(running: RunningSite) -> None:
    """Unmask the units that :func:`stop_opennebula` masked, without starting them."""
    for name in running.site.with_role(Role.CONTROL):
        _run_services_script(running, name, "start", "standby", [])


def _adopt_credentials(running: RunningSite, login: str) -> bool:
    """Write ``user:password`` to oneadmin's auth file if oned accepts it; return if it did.

    The credentials are tried from a temporary file, which replaces the auth file only on success.
    """
    frontend = running.frontend()
    # The Ansible module opennebula_login also tries this file name, in case a run is interrupted
    # here.
    trial_frontend = replace(frontend, auth_file=f"{frontend.auth_file}.next")
    auth_file = shlex.quote(frontend.auth_file)
    trial_file = shlex.quote(trial_frontend.auth_file)
    running.hosts.run(
        frontend.name, f"cp -p {auth_file} {trial_file} && tail -n 1 >{trial_file}", feed=login
    )
    with contextlib.suppress(RefusedError), open_oned(running.hosts, trial_frontend) as oned:
        oned.call("one.system.version")
        # The service that runs the hooks reads the password only at its start.
        install_script = (
            f"mv {trial_file} {auth_file} && {{ systemctl restart opennebula-hem || :; }}"
        )
        running.run(frontend.name, "keep oneadmin's password", install_script)
        return True
    running.hosts.run(frontend.name, f"rm -f {trial_file}")
    return False


def _control_node_states(running: RunningSite) -> list[tuple[str, str]]:
    """Return each control node with "active" or "standby", the active node first."""
    active = running.frontend().name
    standby_nodes = [name for name in running.site.with_role(Role.CONTROL) if name != active]
    return [(active, "active"), *((name, "standby") for name in standby_nodes)]


def _run_services_script(
    running: RunningSite, name: str, verb: str, ha_state: str, units: list[str]
) -> None:
    """Start or stop units on a control node; refuse to start them in mid-upgrade.

    ``verb`` is ``start`` or ``stop``, and ``ha_state`` is ``active`` or ``standby``. Between the
    upgrade's milestones ``stopped`` and ``ready``, the packages and the database may not match.
    """
    if verb == "start":
        upgrade_facts = running.job("upgrade").facts
        if "stopped" in upgrade_facts and "ready" not in upgrade_facts:
            raise B2ctError("an upgrade of OpenNebula is not finished", "run b2ct upgrade")
    args = (verb, ha_state, *(f"{unit}.service" for unit in units))
    script = role_script_command("opennebula_frontend", "services.sh", *args)
    running.run(name, f"{verb} OpenNebula", script, _SCRIPT_TIMEOUT_S)
