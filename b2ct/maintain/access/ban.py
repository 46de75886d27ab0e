"""Ban users from OpenNebula, and lift bans.

Disabling a user ends logins and login tokens. But oned ignores that state when a service acts for
the user (UserPool::authenticate_server), as the web interfaces and OneGate do.
"""

from __future__ import annotations

import contextlib
import json
import re
import secrets
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from functools import partial

from b2ct.errors import B2ctError
from b2ct.maintain.access.rotate_serveradmin import serveradmin_password
from b2ct.maintain.site import RunningSite, wait_until_ok
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.opennebula.cloud import BUILTIN_USERS
from b2ct.opennebula.accounts import Account, read_account, read_accounts
from b2ct.opennebula.objects import compare
from b2ct.opennebula.oned import BadAnswerError, Oned, RefusedError
from b2ct.opennebula.vms.state import PlacedVm, VmState, read_vms
from b2ct.shared.node import vms as vm_model
from b2ct.shared.node.bans import LISTED, BanManager, Bans
from b2ct.shared.node.lists import short_list
from b2ct.shared.node.pools import RECORD_TYPE, read_pools
from b2ct.shared.node.programs.survey import BANS_FILE
from b2ct.shared.node.user_text import number_of, printable, text_of
from b2ct.shared.suggest import did_you_mean
from b2ct.text.console import human_count, say

#: The ``STATE`` values of a VM that is about to become pending (include/VirtualMachine.h).
_STATE_INIT = 0
_STATE_CLONING = 10
_POWEROFF_ACTION = "poweroff-hard"
_COPY_TITLE = "Copy the list of bans to the nodes"
_GRID_BAN_HINT = (
    "to refuse grid jobs, add the token's subject to grid.banned in site.yml, and deploy"
)


def ban(
    running: RunningSite,
    names: Collection[str],
    *,
    reason: str = "",
    in_advance: bool = False,
    stop_within_s: float | None = None,
    dry_run: bool = False,
) -> Work:
    """Plan a ban of the named users. Their VMs are stopped only if ``stop_within_s`` is set.

    The steps disable the users, rotate serveradmin's password to end their web sessions, and ban
    them again in case a session undid it. Except in a dry run, the VMs are read after the ban, so
    that they cannot delay it. ``in_advance`` allows LDAP users who have no account yet.
    """
    if not reason.isprintable() or "]]>" in reason:
        raise B2ctError("the reason has a control character or ]]>", "write it as one plain line")
    with running.oned() as oned:
        users = read_accounts(oned)
        for name in names:
            _require_bannable(running, name, users, in_advance=in_advance)
        accounts = [users[name] for name in names if name in users]
    work = serveradmin_password(running)
    work.continue_on_error = True
    apply_ban = partial(_apply_ban, running, names, reason)
    vm_lines: list[str] = []

    def ban_first() -> None:
        """Apply the ban at once, and only print its problems."""
        # The last step applies the ban again, and decides whether it has failed.
        for problem in apply_ban(is_last=False):
            say(f"  {problem}")

    def describe_vms() -> None:
        """Fill ``vm_lines`` with the users' VMs, and note how many will keep running.

        A VM whose XML is ``too_large`` to read counts as running.
        """
        try:
            with running.oned() as oned:
                vms = _vms_of_users(oned, accounts)
        except B2ctError as error:
            work.notes.append(f"their VMs cannot be read: {error.message}")
            return
        vm_lines.extend(
            f"{vm}: a worker, which is removed" if vm.is_worker else f"{vm}" for vm in vms
        )
        running_count = sum(vm.state is VmState.RUNNING or vm.too_large for vm in vms)
        if running_count and stop_within_s is None:
            work.notes.append(
                f"{human_count(running_count, 'VM')} still running; see --stop-machines"
            )

    def confirm_ban() -> list[str]:
        """Apply the ban a final time, and return the problems that remain."""
        problems = apply_ban(is_last=True)
        describe_vms()
        return problems

    work.steps.insert(0, Step(f"Disable {', '.join(names)}, and end their tokens", ban_first))
    work.steps.append(Step("Make sure that no open session has undone the ban", confirm_ban))
    if stop_within_s is not None:
        stop_vms = partial(_stop_vms, running, accounts, stop_within_s)
        work.steps.append(Step("Switch their VMs off", stop_vms, vm_lines))
    work.steps.append(Step(_COPY_TITLE, partial(_copy_bans, running, work.notes)))
    if dry_run:
        describe_vms()
    work.notes += [
        f"{printable(user.name)} is in the group oneadmin, and may know the secrets of other"
        " accounts; see docs/guides/manage-secrets-and-certificates.md"
        for user in accounts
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
        work.notes.append(_GRID_BAN_HINT)
    return work


def unban(running: RunningSite, names: Collection[str]) -> Work:
    """Plan to lift bans, except for users whom site.yml disables or no longer lists."""
    frontend = running.frontend()
    with running.oned() as oned:
        users = read_accounts(oned)
        pools = read_pools(oned.info, BUILTIN_USERS[0], RECORD_TYPE)
    removed_user_keys = compare(pools, running.targets[frontend.name].variables).orphaned_keys(
        "user"
    )
    work = Work(remedy="change opennebula.users in site.yml, deploy, and run the command again")
    for name in names:
        if name not in users:
            raise _unknown_user_error(running, name, users)
        configured = running.site.opennebula.users.get(name)
        if not users[name].ban:
            work.notes.append(f"{name} is not banned")
        elif (users[name].number,) in removed_user_keys:
            work.obstacles.append(f"site.yml no longer has {name}")
        elif configured and configured.enabled is False:
            work.obstacles.append(f"site.yml disables {name}")
        else:
            work.steps.append(Step(f"Let {name} in again", partial(_lift_ban, running, name)))
    if work.steps:
        # First, so that a rerun still finds the ban if this is interrupted.
        work.steps.insert(0, Step(_COPY_TITLE, partial(_copy_bans, running, work.notes, names)))
        work.notes.append("stopped VMs stay off until their owners start them")
    return work


def _copy_bans(running: RunningSite, notes: list[str], lifted: Collection[str] = ()) -> None:
    """Store the manual bans, except ``lifted``, on the nodes, where a restore finds them."""
    with running.oned() as oned:
        documents = Bans.read(oned.info).all
    bans = {}
    for document in documents:
        name = text_of(document, "TEMPLATE/USER")
        if name not in lifted and document.find(f"TEMPLATE/{LISTED}") is None:
            bans[name] = text_of(document, "TEMPLATE/NOTE")
    script = (
        f"mkdir -p {BANS_FILE.parent} && draft=$(mktemp {BANS_FILE}.XXXXXX)"
        f' && cat >"$draft" && mv "$draft" {BANS_FILE}'
    )
    nodes = running.site.with_role(Role.CONTROL, Role.HYPERVISOR)
    results = running.hosts.run_each(dict.fromkeys(nodes, script), feed=json.dumps(bans))
    if missed := [name for name, result in results.items() if result.code]:
        notes.append(f"the copy of the bans on {short_list(missed)} is not up to date")


def _unknown_user_error(
    running: RunningSite, name: str, users: Collection[str], extra_hint: str = ""
) -> B2ctError:
    hint = (
        did_you_mean(name, map(printable, users))
        or f"see: b2ct user list {running.loaded.path.parent}"
    )
    return B2ctError(f"OpenNebula has no user {name!r}", hint + extra_hint)


def _require_bannable(
    running: RunningSite, name: str, users: Collection[str], *, in_advance: bool
) -> None:
    """Raise an error for OpenNebula's own users, and for a name without an account.

    With LDAP and ``in_advance``, a valid login name may be banned before its first login.
    """
    if name in BUILTIN_USERS:
        raise B2ctError(
            f"OpenNebula needs {name} itself", "see docs/guides/manage-secrets-and-certificates.md"
        )
    if name in users:
        return
    grid_hint = f" ({_GRID_BAN_HINT})" if running.site.grid else ""
    if not (running.site.identity and running.site.identity.ldap):
        raise _unknown_user_error(running, name, users, grid_hint)
    if not in_advance:
        ldap_hint = " (before a person's first login, add --in-advance)"
        raise _unknown_user_error(running, name, users, ldap_hint + grid_hint)
    # For any other name, the LDAP driver would create an account with another spelling.
    if not re.fullmatch(r"[a-z0-9_.@+-]+", name):
        raise B2ctError(
            f"the directory's driver makes no account named {name!r}",
            "write the login name in lower case, with ASCII letters, digits and _ . @ + -",
        )


def _apply_ban(
    running: RunningSite, names: Collection[str], reason: str, *, is_last: bool
) -> list[str]:
    """Ban each named user, going on after failures, and return the remaining problems.

    All users are disabled first, before the slower parts (``BanManager.close``). An LDAP user
    without an account gets one to be banned. An earlier manual ban keeps its note, unless a new
    ``reason`` is given. ``is_last`` marks the final of the two attempts that a ban makes.
    """
    new_note = f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC {reason}".strip()
    problems: list[str] = []
    with running.oned() as oned:
        users = read_accounts(oned)
        for name in names:
            if name in users and users[name].state == "enabled":
                with contextlib.suppress(B2ctError):
                    oned.call("one.user.enable", users[name].number, False)
        for name in names:
            try:
                user_id = users[name].number if name in users else _create_ldap_account(oned, name)
                user = read_account(oned, user_id)
                is_banned = bool(user.documents) or users.get(name, user).state == "banned"
                ban_note = user.ban if is_banned and user.is_by_hand and not reason else new_note
                user_problems = BanManager(oned, B2ctError, say).close(
                    user.element, ban_note, is_last=is_last
                )
            except B2ctError as error:
                user_problems = [error.message]
            problems += [f"{printable(name)}: {problem}" for problem in user_problems if problem]
    return problems


def _create_ldap_account(oned: Oned, name: str) -> int:
    """Create an account for an LDAP user who has never logged in; return its ID."""
    # oned 6.10 requires a password, which the LDAP driver never uses.
    return int(oned.call("one.user.allocate", name, secrets.token_hex(16), "ldap", []))


def _lift_ban(running: RunningSite, name: str) -> None:
    with running.oned() as oned:
        BanManager(oned, B2ctError, say).lift(read_accounts(oned)[name].element)


def _vms_of_users(oned: Oned, users: Sequence[Account]) -> list[PlacedVm]:
    """Return all VMs that the users own.

    The callback collects the IDs of VMs whose XML is too large to read, so that they are not
    missed.
    """
    vm_ids = set[int]()
    for user in users:
        pool = oned.pool("one.vmpool.info", lambda vm_id, _: vm_ids.add(vm_id), owner=user.number)
        vm_ids.update([number_of(element, "ID") for element in pool])
    return list(read_vms(oned, vm_ids))


def _stop_vms(running: RunningSite, users: Sequence[Account], timeout_s: float) -> list[str]:
    """Keep stopping the users' VMs until all are off or time is up; return the problems."""
    with running.oned() as oned:

        def stop_round() -> list[str]:
            return [
                f"{vm} {reason}"
                for vm in _vms_of_users(oned, users)
                if (reason := _stop_vm(oned, vm))
            ]

        return wait_until_ok(stop_round, timeout_s)


def _stop_vm(oned: Oned, vm: PlacedVm) -> str:
    """Try once to keep a VM from running; return why it may still run, or "" if it is off.

    A pending VM is put on hold, a running one is powered off, and scheduled starts are deleted. If
    the VM's XML cannot be read, unlocking, holding and powering off are all tried blindly.
    ``calls`` holds (description, API method, arguments).
    """
    vm_id = vm.number
    try:
        details = vm_model.Vm(oned.info("one.vm.info", vm_id))
    except BadAnswerError:
        with contextlib.suppress(B2ctError):
            oned.call("one.vm.unlock", vm_id)
        for action in ("hold", _POWEROFF_ACTION):
            with contextlib.suppress(B2ctError):
                oned.call("one.vm.action", action, vm_id)
        return "cannot be read, so it may still run, or start again"
    calls: list[tuple[str, str, tuple[object, ...]]] = []
    for schedule in details.element.findall("TEMPLATE/SCHED_ACTION"):
        action = schedule.findtext("ACTION", "")
        if action in {"resume", "release"}:
            ids = (vm_id, number_of(schedule, "ID"))
            calls.append((f"removing its scheduled {action}", "one.vm.scheddelete", ids))
    if details.state == vm_model.PENDING:
        calls.append(("putting it on hold", "one.vm.action", ("hold", vm_id)))
    elif vm.state in {VmState.RUNNING, VmState.UNKNOWN}:
        calls.append(("switching it off", "one.vm.action", (_POWEROFF_ACTION, vm_id)))
    # An owner's lock also blocks oneadmin.
    if calls and vm.locked:
        calls.insert(0, ("unlocking it", "one.vm.unlock", (vm_id,)))
    refusals = []
    for description, method, arguments in calls:
        say(f"  {vm}: {description}")
        try:
            oned.call(method, *arguments)
        except RefusedError as error:
            refusals.append(error.message)
    if refusals:
        return f"cannot be stopped: {refusals[-1]}"
    # The VM may have been placed on a host since the list was read.
    is_starting = details.state in {_STATE_INIT, _STATE_CLONING} or (
        details.lcm > 0 and vm.state is not VmState.FAILED
    )
    return "is not off yet" if calls or is_starting else ""
