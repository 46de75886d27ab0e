"""Former admins and users of the batch queue. Their accounts are locked, never deleted."""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from .node import Item, edit_file, empty_folder, has_files, node_glob, node_path, read_text, run

#: One record for each present or former admin: the user ID and the SSH keys that b2ct installed.
ADMIN_RECORDS_DIR = "/var/lib/b2ct/admins"
_SUDO_GROUPS = frozenset({"sudo", "wheel"})


class Account(NamedTuple):
    """A local account, from /etc/passwd, /etc/shadow and /etc/group.

    ``password`` is whether it has a password that is not locked.
    """

    uid: int
    home: str
    groups: frozenset[str]
    password: bool
    expired: bool


def former_accounts(site: dict[str, Any]) -> Iterator[Item]:
    """Yield the leftovers of former admins and batch users: accounts, keys and home dirs.

    ``site`` has the node's variables. On a node that has left the group ``batch``, all batch users
    count as former ones.
    """
    accounts = _read_accounts()
    if "batch" not in (site.get("group_names") or ["batch"]):
        site = {**site, "batch_users": []}
    if site.get("base_admins"):
        yield from _former_admins(site, accounts)
    if site.get("batch_users") is not None:
        yield from _former_batch_users(site, accounts)


def record_admins(admins: list[dict[str, Any]]) -> None:
    """Record the current admins and their SSH keys; unlock those that b2ct had locked."""
    accounts = _read_accounts()
    for admin in admins:
        name = admin["name"]
        account = accounts.get(admin["name"])
        if (
            account is not None
            and _read_record(name, account).get("locked")
            and not account.password
        ):
            run("usermod", "--unlock", name)
        _write_record(name, {"uid": account and account.uid, "keys": admin["ssh_keys"]})


def _former_admins(site: dict[str, Any], accounts: dict[str, Account]) -> Iterator[Item]:
    """Yield former admins, their home directories, and former keys of current admins.

    An admin is recognized by the sudoers file that every installer and release writes for each
    admin, or, once that file is removed, by the admin's record.

    To prevent a lockout, nobody is locked until a current admin can log in. Check mode
    (``foreseen``) skips that condition, because it creates no accounts.
    """
    admin_keys = {admin["name"]: admin["ssh_keys"] for admin in site["base_admins"]}
    batch_users = {user["name"] for user in site.get("batch_users") or ()}
    files = node_path("/etc/sudoers.d").glob("b2ct-*")
    names = {file.name[len("b2ct-") :].replace("+", ".") for file in files}
    for name in sorted(names | {file.name for file in node_path(ADMIN_RECORDS_DIR).glob("*")}):
        account = accounts.get(name)
        record = _read_record(name, account)
        if name in admin_keys:
            former_keys = _key_blobs(record.get("keys", ())) - _key_blobs(admin_keys[name])
            if account is not None and former_keys & _key_blobs(
                read_text(_authorized_keys_file(account)).splitlines()
            ):
                remove = partial(
                    edit_file, _authorized_keys_file(account), partial(_without_keys, former_keys)
                )
                yield Item("key", name, "a former ssh key of this admin", remove, access=True)
        elif _has_sudo(name) or (record and account is not None):
            is_batch_user = name in batch_users
            if _has_sudo(name) or (
                account is not None and _has_excess_access(account, is_batch_user=is_batch_user)
            ):
                blocked = _blocking_reason(name, site)
                if not any(_can_log_in(other, accounts) for other in admin_keys) and not site.get(
                    "foreseen"
                ):
                    blocked = blocked or "no admin of site.yml has an account with a key here"
                remove = partial(_lock_admin, name, account, is_batch_user=is_batch_user)
                yield Item("admin", name, "a former admin", remove, access=True, blocked=blocked)
            elif account is not None and not is_batch_user and account.home == f"/home/{name}":
                yield from _leftover_home(name, account)


def _former_batch_users(site: dict[str, Any], accounts: dict[str, Account]) -> Iterator[Item]:
    """Yield former batch users that are not locked yet, and the home dirs of locked ones."""
    if not node_path("/etc/ssh/b2ct-batch").is_dir():
        return
    managed = {
        name: account
        for name, account in accounts.items()
        if account.home == f"/srv/batch/{name}" and "batch" in account.groups
        if not _has_sudo(name)
    }
    with_keys = {file.name for file in node_path("/etc/ssh/b2ct-batch").iterdir()}
    for name in sorted(
        (managed.keys() | with_keys) - {user["name"] for user in site["batch_users"]}
    ):
        if name in with_keys or not managed[name].expired:
            remove = partial(_lock_batch_user, name, managed.get(name))
            detail = "a former user of the batch queue"
            yield Item(
                "user", name, detail, remove, access=True, blocked=_blocking_reason(name, site)
            )
        else:
            yield from _leftover_home(name, managed[name])


def _leftover_home(name: str, account: Account) -> Iterator[Item]:
    """Yield a locked account's home directory as an item to clean up, unless it is empty."""
    if has_files(account.home):
        detail = f"the files of a locked account, in {account.home}"
        yield Item("home", name, detail, partial(empty_folder, account.home), data=True)


def _blocking_reason(name: str, site: dict[str, Any]) -> str:
    """Return why an account must not be locked in this run, or an empty string."""
    if name in ("root", os.environ.get("SUDO_USER"), site.get("ansible_user")):
        return "this run logs in with that account; run it again with --user and a present admin"
    return ""


def _can_log_in(name: str, accounts: dict[str, Account]) -> bool:
    """Return whether an admin has an unexpired account with sudo and an authorized key."""
    account = accounts.get(name)
    if account is None or account.expired:
        return False
    return _has_sudo(name) and bool(read_text(_authorized_keys_file(account)).strip())


def _sudoers_file(name: str) -> Path:
    # sudo skips files with a dot in their name.
    return node_path("/etc/sudoers.d/b2ct-" + name.replace(".", "+"))


def _has_sudo(name: str) -> bool:
    """Return whether b2ct's sudoers file for this account still grants it full sudo."""
    rule = rf"^{re.escape(name)} ALL=\(ALL\) (NOPASSWD: )?ALL$"
    return bool(re.search(rule, read_text(_sudoers_file(name)), re.MULTILINE))


def _has_excess_access(account: Account, *, is_batch_user: bool) -> bool:
    """Return whether a former admin is still in a sudo group, or can still log in.

    A former admin who is now a batch user is allowed to log in.
    """
    if account.groups & _SUDO_GROUPS:
        return True
    return not is_batch_user and (account.password or not account.expired)


def _lock_admin(name: str, account: Account | None, *, is_batch_user: bool) -> None:
    """Revoke a former admin's sudo, SSH keys and sessions, and lock the account.

    The account of someone who is now a batch user is not locked. The admin's record notes whether
    b2ct locked the password, so that it can be unlocked if the admin returns.
    """
    if account is not None:
        locked = bool(_read_record(name, account).get("locked")) or (
            account.password and not is_batch_user
        )
        _write_record(name, {"uid": account.uid, "locked": locked})
        if not _authorized_keys_file(account).parent.is_symlink():
            _authorized_keys_file(account).unlink(missing_ok=True)
        # An expiry date in the past also refuses logins with an SSH key.
        lock_options = () if is_batch_user else ("--lock", "--expiredate", "1970-01-02")
        run(
            "usermod",
            *lock_options,
            "--groups",
            ",".join(sorted(account.groups - _SUDO_GROUPS)),
            name,
        )
        _end_sessions(account)
    _sudoers_file(name).unlink(missing_ok=True)


def _lock_batch_user(name: str, account: Account | None) -> None:
    """Delete a former batch user's SSH keys, end the sessions, and expire the account."""
    node_path(f"/etc/ssh/b2ct-batch/{name}").unlink(missing_ok=True)
    if account is not None:
        _end_sessions(account)
        run("usermod", "--expiredate", "1970-01-02", name)


def _end_sessions(account: Account) -> None:
    """Kill an account's processes, unless it is root or this run logged in with it.

    loginctl is not used: it lists no sessions without libpam-systemd, which a Debian node may lack.
    """
    if str(account.uid) in ("0", read_text(node_path("/proc/self/loginuid"))):
        return
    for status in node_glob("/proc/[0-9]*/status"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            if f"\nUid:\t{account.uid}\t" in read_text(status):
                os.kill(int(status.parent.name), signal.SIGKILL)


def _without_keys(blobs: set[str], authorized_keys: str) -> str:
    """Return the text of authorized_keys without the keys that have these base64 parts."""
    return "".join(
        line for line in authorized_keys.splitlines(keepends=True) if not blobs & _key_blobs([line])
    )


def _read_accounts() -> dict[str, Account]:
    """Return the local accounts by name, from /etc/passwd, /etc/shadow and /etc/group."""

    def read_table(name: str, field_count: int) -> dict[str, list[str]]:
        """Return the split rows of a file in /etc by name; skip malformed and NIS (+/-) rows."""
        rows = (line.split(":") for line in read_text(node_path(f"/etc/{name}")).splitlines())
        return {row[0]: row for row in rows if len(row) == field_count and row[0][:1] not in "+-"}

    shadow = read_table("shadow", 9)
    groups = read_table("group", 4)
    accounts = {}
    for name, row in read_table("passwd", 7).items():
        shadow_row = shadow.get(name, [name, row[1], *[""] * 7])
        accounts[name] = Account(
            int(row[2]),
            row[5],
            frozenset(
                group for group, group_row in groups.items() if name in group_row[3].split(",")
            ),
            password=shadow_row[1][:1] not in "!*",
            expired=shadow_row[7].isdigit() and 0 < int(shadow_row[7]) * 86400 <= time.time(),
        )
    return accounts


def _read_record(name: str, account: Account | None) -> dict[str, Any]:
    """Return what b2ct has recorded about an admin: ``uid``, and ``keys`` or ``locked``.

    The result is empty without a record, or if it is about an earlier account of that name, which
    had another user ID.
    """
    try:
        record: dict[str, Any] = json.loads(read_text(node_path(f"{ADMIN_RECORDS_DIR}/{name}")))
    except ValueError:
        return {}
    return record if account is not None and record.get("uid") == account.uid else {}


def _write_record(name: str, record: dict[str, Any]) -> None:
    """Write an admin's record atomically."""
    node_path(ADMIN_RECORDS_DIR).mkdir(parents=True, exist_ok=True)
    temporary = node_path(f"{ADMIN_RECORDS_DIR}.part")
    with temporary.open("w", encoding="utf-8") as stream:
        json.dump(record, stream)
        stream.flush()
        os.fsync(stream.fileno())
    temporary.replace(node_path(f"{ADMIN_RECORDS_DIR}/{name}"))


def _key_blobs(keys: list[str]) -> set[str]:
    """Return the base64 parts of SSH public keys, without type, options and comment."""
    fields = (field for key in keys if not key.startswith("#") for field in key.split())
    return {field for field in fields if field.startswith("AAAA")}


def _authorized_keys_file(account: Account) -> Path:
    return node_path(account.home) / ".ssh/authorized_keys"
