"""Shut users out of OpenNebula, and let them in again.

Disabling a user ends logins and login tokens. But oned does not look at that when a service acts
for the user (UserPool::authenticate_server), as the web interfaces and OneGate do.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from functools import partial
from xml.etree.ElementTree import Element

from b2ct.cloud.accounts import Account, mark, read_accounts
from b2ct.cloud.objects import compare
from b2ct.cloud.oned import Oned, RefusedError
from b2ct.cloud.state import Machine, State, read_machines
from b2ct.console import human_count, say
from b2ct.errors import B2ctError
from b2ct.maintain.rotate_serveradmin import serveradmin_password
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.work import Step, Work
from b2ct.model.cloud import OWN_USERS
from b2ct.suggest import did_you_mean

#: ``STATE`` of a machine (include/VirtualMachine.h). After the other two, it becomes pending.
_PENDING, _INIT, _CLONING = 1, 0, 10


def ban(
    running: RunningSite,
    names: Collection[str],
    *,
    reason: str = "",
    in_advance: bool = False,
    stop_within_s: float | None = None,
) -> Work:
    """Plan a ban. The users' machines are stopped only with a time for that."""
    if not reason.isprintable() or "]]>" in reason:
        raise B2ctError("the reason has a control character or ]]>", "write it as one plain line")
    with running.oned() as oned:
        users = read_accounts(oned)
        for name in names:
            _refuse(running, name, users, in_advance=in_advance)
        known = [users[name] for name in names if name in users]
        machines = _machines(oned, known)
    shut_out = partial(_shut_out, running, names, reason)
    work = serveradmin_password(running)
    work.steps.insert(0, Step(f"Disable {', '.join(names)}, and end their tokens", shut_out))
    work.steps.append(Step("Make sure that no open session has undone the ban", shut_out))
    if stop_within_s is not None:
        stop = partial(_stop_machines, running, names, stop_within_s)
        details = [f"{one}{': a worker, which is removed' * one.is_worker}" for one in machines]
        work.steps.append(Step("Switch their machines off", stop, details))
    elif count := sum(one.state is State.RUNNING for one in machines):
        work.notes.append(f"{human_count(count, 'machine')} still running; see --stop-machines")
    work.notes += [
        f"{user.name} is in the group oneadmin, and may know the secrets of other"
        " accounts; see docs/how-to/rotate-secrets.md"
        for user in known
        if user.is_admin
    ]
    return work


def unban(running: RunningSite, names: Collection[str]) -> Work:
    """Plan the end of a ban. It gives no access that site.yml withholds."""
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import pools

    front = running.frontend()
    with running.oned() as oned:
        users = read_accounts(oned)
        every = pools.read_pools(oned.info, OWN_USERS[0], pools.RECORD_TYPE)
    former = compare(every, running.targets[front.name].variables).lost("user")
    work = Work(remedy="change opennebula.users in site.yml, deploy, and run the command again")
    for name in names:
        if name not in users:
            raise _unknown(running, name, users)
        named = running.site.opennebula.users.get(name)
        if not users[name].ban:
            work.notes.append(f"{name} is not banned")
        elif (users[name].number,) in former:
            work.obstacles.append(f"site.yml no longer has {name}")
        elif named and named.enabled is False:
            work.obstacles.append(f"site.yml disables {name}")
        else:
            work.steps.append(Step(f"Let {name} in again", partial(_let_in, running, name)))
    if work.steps:
        work.notes.append("stopped machines stay off until their owners start them")
    return work


def _unknown(running: RunningSite, name: str, users: Collection[str], more: str = "") -> B2ctError:
    hint = did_you_mean(name, users) or f"see: b2ct user list {running.loaded.path.parent}"
    return B2ctError(f"OpenNebula has no user {name!r}", hint + more)


def _refuse(running: RunningSite, name: str, users: Collection[str], *, in_advance: bool) -> None:
    if name in OWN_USERS:
        raise B2ctError(f"OpenNebula needs {name} itself", "see docs/how-to/rotate-secrets.md")
    if name in users:
        return
    if not (running.site.identity and running.site.identity.ldap):
        raise _unknown(running, name, users)
    if not in_advance:
        raise _unknown(running, name, users, " (before a person's first login, add --in-advance)")
    # The driver would give the person an account with another spelling.
    if not re.fullmatch(r"[a-z0-9_.@+-]+", name):
        raise B2ctError(
            f"the directory's driver makes no account named {name!r}",
            "write the login name in lower case, with ASCII letters, digits and _ . @ + -",
        )


def _shut_out(running: RunningSite, names: Collection[str], reason: str) -> None:
    note = f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC {reason}".strip()
    with running.oned() as oned:
        for name in set(names) - read_accounts(oned).keys():
            # oned 6.10 demands a password; the driver never looks at it.
            oned.call("one.user.allocate", name, secrets.token_hex(16), "ldap", [])
        users = read_accounts(oned)
        for user in (users[name] for name in names):
            # The mark comes first: a deployment enables a disabled user who lacks it.
            try:
                mark(oned, user, user.ban if user.state == "banned" and not reason else note)
            finally:
                oned.call("one.user.enable", user.number, False)
            # Oned remembers an accepted token for 15 minutes. Disabling clears that only the first
            # time; setting the same driver always does (User::set_auth_driver).
            oned.call("one.user.chauth", user.number, user.driver, "")


def _let_in(running: RunningSite, name: str) -> None:
    with running.oned() as oned:
        user = read_accounts(oned)[name]
        oned.call("one.user.enable", user.number, True)
        mark(oned, user, "")


def _machines(oned: Oned, users: Sequence[Account]) -> list[Machine]:
    owned = (oned.info("one.vmpool.info", user.number, -1, -1, -1) for user in users)
    return list(read_machines(oned, {_number(one, "ID") for pool in owned for one in pool}))


def _stop_machines(running: RunningSite, names: Collection[str], limit_s: float) -> list[str]:
    with running.oned() as oned:
        users = [user for name, user in read_accounts(oned).items() if name in names]

        def advance() -> list[str]:
            return [f"{one} {why}" for one in _machines(oned, users) if (why := _stop(oned, one))]

        return until_none(advance, limit_s)


def _stop(oned: Oned, machine: Machine) -> str:
    """Do what keeps a machine from running; return why it may still run."""
    number, element = machine.number, oned.info("one.vm.info", machine.number)
    state = _number(element, "STATE")
    calls: list[tuple[str, str, object, object]] = [
        (f"removing its scheduled {action}", "one.vm.scheddelete", number, _number(one, "ID"))
        for one in element.findall("TEMPLATE/SCHED_ACTION")
        if (action := one.findtext("ACTION")) in {"resume", "release"}
    ]
    if state == _PENDING:
        calls.append(("putting it on hold", "one.vm.action", "hold", number))
    elif machine.state in {State.RUNNING, State.UNKNOWN}:
        calls.append(("switching it off", "one.vm.action", "poweroff-hard", number))
    try:
        # An owner's lock holds back oneadmin, too.
        if calls and machine.locked:
            say(f"  {machine}: unlocking it")
            oned.call("one.vm.unlock", number)
        for words, method, *arguments in calls:
            say(f"  {machine}: {words}")
            oned.call(method, *arguments)
    except RefusedError as error:
        return f"cannot be stopped: {error.message}"
    # It may have been placed since the list was read.
    is_starting = state in {_INIT, _CLONING} or (
        _number(element, "LCM_STATE") > 0 and machine.state is not State.FAILED
    )
    return "is not off yet" if calls or is_starting else ""


def _number(element: Element, path: str) -> int:
    return int(element.findtext(path, ""))
