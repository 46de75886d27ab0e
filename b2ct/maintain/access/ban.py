"""Shut users out of OpenNebula, and let them in again.

Disabling a user ends logins and login tokens. But oned does not look at that when a service acts
for the user (UserPool::authenticate_server), as the web interfaces and OneGate do.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Collection, Sequence
from datetime import UTC, datetime
from functools import partial

from b2ct.errors import B2ctError
from b2ct.maintain.access.rotate_serveradmin import serveradmin_password
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.work import Step, Work
from b2ct.model.opennebula.cloud import OWN_USERS
from b2ct.node import vms as vm
from b2ct.node.bans import Keeper
from b2ct.node.pools import RECORD_TYPE, read_pools
from b2ct.node.user_text import number_of, printable
from b2ct.opennebula.accounts import Account, read_account, read_accounts
from b2ct.opennebula.objects import compare
from b2ct.opennebula.oned import BadAnswerError, Oned, RefusedError
from b2ct.opennebula.vms.state import Machine, State, read_machines
from b2ct.text.console import human_count, say
from b2ct.text.suggest import did_you_mean

#: ``STATE`` of a machine that becomes pending (include/VirtualMachine.h).
_INIT = 0
_CLONING = 10
_OFF = "poweroff-hard"
_GRID_BANS = "to refuse grid jobs, add the token's subject to grid.banned in site.yml, and deploy"


def ban(
    running: RunningSite,
    names: Collection[str],
    *,
    reason: str = "",
    in_advance: bool = False,
    stop_within_s: float | None = None,
    dry_run: bool = False,
) -> Work:
    """Plan a ban. The users' machines are stopped only with a time for that.

    Except for a dry run, the machines are read after the ban, so that they cannot hold it up.
    """
    if not reason.isprintable() or "]]>" in reason:
        raise B2ctError("the reason has a control character or ]]>", "write it as one plain line")
    with running.oned() as oned:
        users = read_accounts(oned)
        for name in names:
            _refuse(running, name, users, in_advance=in_advance)
        known = [users[name] for name in names if name in users]
    work = serveradmin_password(running)
    work.goes_on = True
    shut_out = partial(_shut_out, running, names, reason)
    details: list[str] = []

    def begin() -> None:
        # The last step tries again, and decides.
        for problem in shut_out(is_last=False):
            say(f"  {problem}")

    def look_at_machines() -> None:
        try:
            with running.oned() as oned:
                machines = _machines(oned, known)
        except B2ctError as error:
            work.notes.append(f"their VMs cannot be read: {error.message}")
            return
        details.extend(
            f"{one}: a worker, which is removed" if one.is_worker else f"{one}" for one in machines
        )
        count = sum(one.state is State.RUNNING or one.too_large for one in machines)
        if count and stop_within_s is None:
            work.notes.append(f"{human_count(count, 'VM')} still running; see --stop-machines")

    def end() -> list[str]:
        problems = shut_out(is_last=True)
        look_at_machines()
        return problems

    work.steps.insert(0, Step(f"Disable {', '.join(names)}, and end their tokens", begin))
    work.steps.append(Step("Make sure that no open session has undone the ban", end))
    if stop_within_s is not None:
        stop = partial(_stop_machines, running, known, stop_within_s)
        work.steps.append(Step("Switch their VMs off", stop, details))
    if dry_run:
        look_at_machines()
    work.notes += [
        f"{printable(user.name)} is in the group oneadmin, and may know the secrets of other"
        " accounts; see docs/guides/manage-secrets-and-certificates.md"
        for user in known
        if user.is_admin
    ]
    work.notes += [
        f"{grant.owner}'s VM {name} gets no new secrets, but keeps those that it has; revoke"
        f" {', '.join([*grant.files, *grant.base64_files])}, and remove machine_secrets.{name}"
        for name, grant in running.site.machine_secrets.items()
        if grant.owner in names
    ]
    if running.site.marketplace:
        work.notes.append(
            "the front-end withdraws their appliances; if you have endorsed one, also revoke its"
            " signature: b2ct image revoke"
        )
    if running.site.grid:
        work.notes.append(_GRID_BANS)
    return work


def unban(running: RunningSite, names: Collection[str]) -> Work:
    """Plan the end of a ban. It gives no access that site.yml withholds."""
    front = running.frontend()
    with running.oned() as oned:
        users = read_accounts(oned)
        every = read_pools(oned.info, OWN_USERS[0], RECORD_TYPE)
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
        work.notes.append("stopped VMs stay off until their owners start them")
    return work


def _unknown(running: RunningSite, name: str, users: Collection[str], more: str = "") -> B2ctError:
    hint = (
        did_you_mean(name, map(printable, users))
        or f"see: b2ct user list {running.loaded.path.parent}"
    )
    return B2ctError(f"OpenNebula has no user {name!r}", hint + more)


def _refuse(running: RunningSite, name: str, users: Collection[str], *, in_advance: bool) -> None:
    if name in OWN_USERS:
        raise B2ctError(
            f"OpenNebula needs {name} itself", "see docs/guides/manage-secrets-and-certificates.md"
        )
    if name in users:
        return
    for_grid = f" ({_GRID_BANS})" if running.site.grid else ""
    if not (running.site.identity and running.site.identity.ldap):
        raise _unknown(running, name, users, for_grid)
    if not in_advance:
        for_ldap = " (before a person's first login, add --in-advance)"
        raise _unknown(running, name, users, for_ldap + for_grid)
    # The driver would give the person an account with another spelling.
    if not re.fullmatch(r"[a-z0-9_.@+-]+", name):
        raise B2ctError(
            f"the directory's driver makes no account named {name!r}",
            "write the login name in lower case, with ASCII letters, digits and _ . @ + -",
        )


def _shut_out(
    running: RunningSite, names: Collection[str], reason: str, *, is_last: bool
) -> list[str]:
    """Do all parts of the ban for each user, whichever fail; return what is wrong afterwards."""
    note = f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC {reason}".strip()
    problems: list[str] = []
    with running.oned() as oned:
        users = read_accounts(oned)
        for name in names:
            if name in users and users[name].state == "enabled":
                _failure(oned.call, "one.user.enable", users[name].number, False)
        for name in names:
            try:
                number = users[name].number if name in users else _new_account(oned, name)
                user = read_account(oned, number)
                is_banned = bool(user.documents) or users.get(name, user).state == "banned"
                own = user.ban if is_banned and user.is_by_hand and not reason else note
                wrong = Keeper(oned, B2ctError, say).close(user.element, own, is_last=is_last)
            except B2ctError as error:
                wrong = [error.message]
            problems += [f"{printable(name)}: {one}" for one in wrong if one]
    return problems


def _new_account(oned: Oned, name: str) -> int:
    # oned 6.10 demands a password; the driver never looks at it.
    return int(oned.call("one.user.allocate", name, secrets.token_hex(16), "ldap", []))


def _failure(do: Callable[..., object], *arguments: object) -> str:
    """Do something, and return why it has failed, if it has."""
    try:
        do(*arguments)
    except B2ctError as error:
        return error.message
    return ""


def _let_in(running: RunningSite, name: str) -> None:
    with running.oned() as oned:
        Keeper(oned, B2ctError, say).lift(read_accounts(oned)[name].element)


def _machines(oned: Oned, users: Sequence[Account]) -> list[Machine]:
    numbers = set[int]()
    for user in users:
        pool = oned.pool("one.vmpool.info", lambda it, _: numbers.add(it), owner=user.number)
        numbers.update([number_of(one, "ID") for one in pool])
    return list(read_machines(oned, numbers))


def _stop_machines(running: RunningSite, users: Sequence[Account], limit_s: float) -> list[str]:
    with running.oned() as oned:

        def advance() -> list[str]:
            return [f"{one} {why}" for one in _machines(oned, users) if (why := _stop(oned, one))]

        return until_none(advance, limit_s)


def _stop(oned: Oned, machine: Machine) -> str:
    """Do what keeps a machine from running; return why it may still run."""
    number = machine.number
    try:
        whole = vm.Machine(oned.info("one.vm.info", number))
    except BadAnswerError:
        _failure(oned.call, "one.vm.unlock", number)
        _failure(oned.call, "one.vm.action", "hold", number)
        _failure(oned.call, "one.vm.action", _OFF, number)
        return "cannot be read, so it may still run, or start again"
    calls: list[tuple[str, str, tuple[object, ...]]] = []
    for schedule in whole.element.findall("TEMPLATE/SCHED_ACTION"):
        action = schedule.findtext("ACTION")
        if action in {"resume", "release"}:
            ids = (number, number_of(schedule, "ID"))
            calls.append((f"removing its scheduled {action}", "one.vm.scheddelete", ids))
    if whole.state == vm.PENDING:
        calls.append(("putting it on hold", "one.vm.action", ("hold", number)))
    elif machine.state in {State.RUNNING, State.UNKNOWN}:
        calls.append(("switching it off", "one.vm.action", (_OFF, number)))
    # An owner's lock holds back oneadmin, too.
    if calls and machine.locked:
        calls.insert(0, ("unlocking it", "one.vm.unlock", (number,)))
    refusals = []
    for words, method, arguments in calls:
        say(f"  {machine}: {words}")
        try:
            oned.call(method, *arguments)
        except RefusedError as error:
            refusals.append(error.message)
    if refusals:
        return f"cannot be stopped: {refusals[-1]}"
    # It may have been placed since the list was read.
    is_starting = whole.state in {_INIT, _CLONING} or (
        whole.lcm > 0 and machine.state is not State.FAILED
    )
    return "is not off yet" if calls or is_starting else ""
