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

from .node import Item, at, edit, empty, has_files, matching, read, run

#: A file for each admin, present or former: its user ID, and the keys that it was given.
ADMINS = "/var/lib/b2ct/admins"
_SUDO_GROUPS = frozenset({"sudo", "wheel"})


class Account(NamedTuple):
    """An account in /etc/passwd."""

    uid: int
    home: str
    groups: frozenset[str]
    password: bool
    expired: bool


def former_accounts(site: dict[str, Any]) -> Iterator[Item]:
    """Iterate over what former admins and users have left."""
    accounts = _accounts()
    if "batch" not in (site.get("group_names") or ["batch"]):
        site = {**site, "batch_users": []}
    if site.get("base_admins"):
        yield from _admins(site, accounts)
    if site.get("batch_users") is not None:
        yield from _batch_users(site, accounts)


def note_admins(admins: list[dict[str, Any]]) -> None:
    """Note the present admins with their keys, and unlock the passwords of those who are back."""
    accounts = _accounts()
    for admin in admins:
        name = admin["name"]
        account = accounts.get(admin["name"])
        if account is not None and _note(name, account).get("locked") and not account.password:
            run("usermod", "--unlock", name)
        _write_note(name, {"uid": account and account.uid, "keys": admin["ssh_keys"]})


def _admins(site: dict[str, Any], accounts: dict[str, Account]) -> Iterator[Item]:
    """Iterate over former admins and keys.

    Every installer and release gives an admin sudo with a file of its own, whose name and rule show
    who wrote it. When that is gone, the note remains.
    """
    keys = {admin["name"]: admin["ssh_keys"] for admin in site["base_admins"]}
    users = {user["name"] for user in site.get("batch_users") or ()}
    files = at("/etc/sudoers.d").glob("b2ct-*")
    names = {file.name[len("b2ct-") :].replace("+", ".") for file in files}
    for name in sorted(names | {file.name for file in at(ADMINS).glob("*")}):
        account = accounts.get(name)
        note = _note(name, account)
        if name in keys:
            former = _bodies(note.get("keys", ())) - _bodies(keys[name])
            if account is not None and former & _bodies(read(_keys(account)).splitlines()):
                remove = partial(edit, _keys(account), partial(_without, former))
                yield Item("key", name, "a former ssh key of this admin", remove, access=True)
        elif _has_sudo(name) or (note and account is not None):
            stays = name in users
            if _has_sudo(name) or (account is not None and _is_open(account, stays=stays)):
                blocked = _why_not(name, site)
                if not any(_can_log_in(one, accounts) for one in keys) and not site.get("foreseen"):
                    blocked = blocked or "no admin of site.yml has an account with a key here"
                remove = partial(_lock_admin, name, account, stays=stays)
                yield Item("admin", name, "a former admin", remove, access=True, blocked=blocked)
            elif account is not None and not stays and account.home == f"/home/{name}":
                yield from _home(name, account)


def _batch_users(site: dict[str, Any], accounts: dict[str, Account]) -> Iterator[Item]:
    if not at("/etc/ssh/b2ct-batch").is_dir():
        return
    made = {
        name: account
        for name, account in accounts.items()
        if account.home == f"/srv/batch/{name}" and "batch" in account.groups
        if not _has_sudo(name)
    }
    with_keys = {file.name for file in at("/etc/ssh/b2ct-batch").iterdir()}
    for name in sorted((made.keys() | with_keys) - {user["name"] for user in site["batch_users"]}):
        if name in with_keys or not made[name].expired:
            remove = partial(_lock_batch_user, name, made.get(name))
            detail = "a former user of the batch queue"
            yield Item("user", name, detail, remove, access=True, blocked=_why_not(name, site))
        else:
            yield from _home(name, made[name])


def _home(name: str, account: Account) -> Iterator[Item]:
    if has_files(account.home):
        detail = f"the files of a locked account, in {account.home}"
        yield Item("home", name, detail, partial(empty, account.home), data=True)


def _why_not(name: str, site: dict[str, Any]) -> str:
    if name in ("root", os.environ.get("SUDO_USER"), site.get("ansible_user")):
        return "this run logs in with that account; run it again with --user and a present admin"
    return ""


def _can_log_in(name: str, accounts: dict[str, Account]) -> bool:
    account = accounts.get(name)
    if account is None or account.expired:
        return False
    return _has_sudo(name) and bool(read(_keys(account)).strip())


def _sudoers(name: str) -> Path:
    # sudo skips files with a dot in their name.
    return at("/etc/sudoers.d/b2ct-" + name.replace(".", "+"))


def _has_sudo(name: str) -> bool:
    rule = rf"^{re.escape(name)} ALL=\(ALL\) (NOPASSWD: )?ALL$"
    return bool(re.search(rule, read(_sudoers(name)), re.MULTILINE))


def _is_open(account: Account, *, stays: bool) -> bool:
    """Whether a former admin has more than it should; one that ``stays`` is a batch user now."""
    if account.groups & _SUDO_GROUPS:
        return True
    return not stays and (account.password or not account.expired)


def _lock_admin(name: str, account: Account | None, *, stays: bool) -> None:
    if account is not None:
        locked = bool(_note(name, account).get("locked")) or (account.password and not stays)
        _write_note(name, {"uid": account.uid, "locked": locked})
        if not _keys(account).parent.is_symlink():
            _keys(account).unlink(missing_ok=True)
        # The second day of 1970: a login is refused also with a key.
        lock = () if stays else ("--lock", "--expiredate", "1970-01-02")
        run("usermod", *lock, "--groups", ",".join(sorted(account.groups - _SUDO_GROUPS)), name)
        _end_sessions(account)
    _sudoers(name).unlink(missing_ok=True)


def _lock_batch_user(name: str, account: Account | None) -> None:
    at(f"/etc/ssh/b2ct-batch/{name}").unlink(missing_ok=True)
    if account is not None:
        _end_sessions(account)
        run("usermod", "--expiredate", "1970-01-02", name)


def _end_sessions(account: Account) -> None:
    """Kill the processes of an account, unless this run descends from a login with it.

    loginctl knows no session without libpam-systemd, which a Debian node need not have.
    """
    if str(account.uid) in ("0", read(at("/proc/self/loginuid"))):
        return
    for status in matching("/proc/[0-9]*/status"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            if f"\nUid:\t{account.uid}\t" in read(status):
                os.kill(int(status.parent.name), signal.SIGKILL)


def _without(former: set[str], keys: str) -> str:
    return "".join(line for line in keys.splitlines(keepends=True) if not former & _bodies([line]))


def _accounts() -> dict[str, Account]:
    def table(name: str, fields: int) -> dict[str, list[str]]:
        rows = (line.split(":") for line in read(at(f"/etc/{name}")).splitlines())
        return {row[0]: row for row in rows if len(row) == fields and row[0][:1] not in "+-"}

    shadow = table("shadow", 9)
    groups = table("group", 4)
    accounts = {}
    for name, row in table("passwd", 7).items():
        secret = shadow.get(name, [name, row[1], *[""] * 7])
        accounts[name] = Account(
            int(row[2]),
            row[5],
            frozenset(group for group, its in groups.items() if name in its[3].split(",")),
            password=secret[1][:1] not in "!*",
            expired=secret[7].isdigit() and 0 < int(secret[7]) * 86400 <= time.time(),
        )
    return accounts


def _note(name: str, account: Account | None) -> dict[str, Any]:
    """Return the note about an admin; none if it is about an earlier account of that name."""
    try:
        note: dict[str, Any] = json.loads(read(at(f"{ADMINS}/{name}")))
    except ValueError:
        return {}
    return note if account is not None and note.get("uid") == account.uid else {}


def _write_note(name: str, note: dict[str, Any]) -> None:
    at(ADMINS).mkdir(parents=True, exist_ok=True)
    part = at(f"{ADMINS}.part")
    with part.open("w", encoding="utf-8") as stream:
        json.dump(note, stream)
        stream.flush()
        os.fsync(stream.fileno())
    part.replace(at(f"{ADMINS}/{name}"))


def _bodies(keys: list[str]) -> set[str]:
    """Return public keys without type, options and comment."""
    words = (word for key in keys if not key.startswith("#") for word in key.split())
    return {word for word in words if word.startswith("AAAA")}


def _keys(account: Account) -> Path:
    return at(account.home) / ".ssh/authorized_keys"
