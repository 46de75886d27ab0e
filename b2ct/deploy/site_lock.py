"""The lock of a site on its nodes, which holds for every admin and every copy of its folder.

Up to three nodes keep it, as a lease that :mod:`b2ct.deploy.lock_keeper` renews.
docs/reference/deployment.md, The site lock, tells what an admin sees of it.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import select
import shlex
import signal
import socket
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from b2ct.deploy import lock, lock_agent
from b2ct.errors import B2ctError
from b2ct.model import Role, Site
from b2ct.remote.connection import Connection, NodeBackend
from b2ct.text import debug

#: Where a node keeps the lock. Tests, whose nodes are one machine, set ``B2CT_LOCK_FILE``.
FILE: Final = "/run/b2ct-lock"
#: For how long a lock holds that is not renewed.
LEASE_S: Final = 60
_KEEPERS: Final = 3

#: Returns the connection to a node; raises B2ctError for one that only Ansible can reach.
ConnectionTo = Callable[[str], Connection]


@contextlib.contextmanager
def hold(
    site: Site,
    connection_to: ConnectionTo,
    state: Path,
    suffix: str = "",
    sockets: Path | None = None,
) -> Iterator[str]:
    """Hold the lock on the nodes until the block ends; only in the main thread.

    If the lock is lost, the block is interrupted as by Ctrl-C.

    :param state: this user's folder for this copy of the site. The caller holds the copy's
        :func:`b2ct.deploy.lock.hold`, so a lock that was taken from it belongs to no living run.
    :param suffix: of the file's name, for a second lock of the same site.
    :param sockets: a folder for both locks. The one without a suffix uses the logins of the other,
        which must be held longer; where there is none, it logs in by itself.
    :return: why no node keeps the lock, if none does.
    :raises B2ctError: another run holds the lock, or it was lost.
    """
    nodes, why_not = _nodes(site, connection_to, None, suffix, sockets)
    if not nodes:
        yield why_not
        return
    with _keeper(nodes, _owner(state)) as keeper:
        verdict = _verdict(keeper)
        if verdict["is"] == "other":
            raise lock.refusal(
                _holder(verdict),
                "wait until it has ended; if its workstation is gone, the lock ends by itself in"
                f" {verdict['left_s']} s",
            )
        if verdict["is"] != "held":
            raise B2ctError("cannot lock the site: the program that keeps the lock has ended")
        with _interrupted_by(keeper):
            yield verdict.get("nowhere", "")


def holder(site: Site, connection_to: ConnectionTo) -> lock.Holder | None:
    """Return the run that holds the lock on the nodes, or None."""
    nodes, _ = _nodes(site, connection_to, _KEEPERS)
    if not nodes:
        return None
    with _keeper(nodes, "") as keeper:
        return _holder(_verdict(keeper))


def _nodes(
    site: Site,
    connection_to: ConnectionTo,
    count: int | None = None,
    suffix: str = "",
    sockets: Path | None = None,
) -> tuple[list[lock_agent.Node], str]:
    """Return the nodes that b2ct can reach itself, control nodes first, and why one is missing.

    Their order depends on neither ``--limit`` nor the order in site.yml.
    """
    control = site.with_role(Role.CONTROL)
    file = os.environ.get("B2CT_LOCK_FILE") or FILE
    command = f"set -- {shlex.quote(file + suffix)}\n{lock_agent.ON_NODE}"
    nodes: list[lock_agent.Node] = []
    why_not = "the site has no nodes"
    for name in sorted(site.nodes, key=lambda name: (name not in control, name)):
        try:
            connection = connection_to(name)
        except B2ctError as error:
            why_not = error.message
            continue
        # ssh takes the first value of an option.
        own = ("-o", f"ControlMaster={'auto' if suffix else 'no'}", "-o", "ControlPersist=no")
        connection = replace(connection, options=(*own, *connection.options))
        argv, typed = NodeBackend(connection, sockets, 0).call(command)
        nodes.append({"name": name, "argv": argv, "typed": (typed or b"").decode()})
        if len(nodes) == count:
            break
    return nodes, why_not


def _owner(state: Path) -> str:
    """Return what tells this user's copy of the site on this machine from all others."""
    file = state / "lock-owner"
    try:
        if not file.exists() or not file.read_bytes():
            file.write_text(uuid.uuid4().hex, encoding="ascii")
        # Several machines may share a home.
        return hashlib.sha256(file.read_bytes() + socket.gethostname().encode()).hexdigest()[:32]
    except OSError as error:
        raise B2ctError(
            f"cannot write {file}: {error.strerror}", "set XDG_STATE_HOME to a folder of your own"
        ) from None


@contextlib.contextmanager
def _keeper(nodes: list[lock_agent.Node], owner: str) -> Iterator[subprocess.Popen[bytes]]:
    request = lock_agent.Request(
        nodes=nodes[:_KEEPERS],
        spares=nodes[_KEEPERS:],
        owner=owner,
        who=lock.this_process().as_json(),
        lease_s=LEASE_S,
    )
    names = ", ".join(node["name"] for node in nodes[:_KEEPERS])
    with (
        debug.timed("ssh", names, "site lock"),
        subprocess.Popen(
            [sys.executable, "-I", "-S", lock_agent.__file__],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        ) as keeper,
    ):
        assert keeper.stdin is not None
        try:
            keeper.stdin.write(f"{json.dumps(request)}\n".encode())
            yield keeper
        finally:
            # To close the pipe is not enough: a forked process may have it, too.
            with contextlib.suppress(BrokenPipeError):
                keeper.stdin.write(b"\n")
            keeper.wait()


def _verdict(keeper: subprocess.Popen[bytes]) -> dict[str, Any]:
    assert keeper.stdout is not None
    verdict: dict[str, Any] = json.loads(keeper.stdout.readline() or '{"is": "ended"}')
    return verdict


def _holder(verdict: dict[str, Any]) -> lock.Holder | None:
    """Return the holder that a verdict names, with its beginning by this machine's clock."""
    other = lock.parse(verdict.get("who", ""))
    return other and replace(other, since=datetime.now(UTC) - timedelta(seconds=verdict["age_s"]))


@contextlib.contextmanager
def _interrupted_by(keeper: subprocess.Popen[bytes]) -> Iterator[None]:
    """Interrupt the block when the keeper writes or ends: the kernel sends SIGIO for both."""
    assert keeper.stdout is not None
    pipe = keeper.stdout
    lost = False

    def interrupt(*_: object) -> None:
        nonlocal lost
        if callable(former):  # that of a lock that was taken before
            former(signal.SIGIO, None)
        if not lost and select.select([pipe], [], [], 0)[0]:
            lost = True
            raise KeyboardInterrupt

    former = signal.getsignal(signal.SIGIO)
    flags = fcntl.fcntl(pipe, fcntl.F_GETFL)
    signal.signal(signal.SIGIO, interrupt)
    try:
        fcntl.fcntl(pipe, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(pipe, fcntl.F_SETFL, flags | os.O_ASYNC)
        interrupt()
        yield
    finally:
        fcntl.fcntl(pipe, fcntl.F_SETFL, flags)
        signal.signal(signal.SIGIO, former)
        if lost:
            raise _loss(_verdict(keeper)) from None


def _loss(verdict: dict[str, Any]) -> B2ctError:
    why = {
        "other": f"another run has taken it: {_holder(verdict) or 'its holder is not known'}",
        "expired": "it expired while this workstation was suspended",
        "ended": "the program that keeps it was ended",
    }[verdict["is"]]
    return B2ctError(
        f"this run was stopped, because it has lost the lock of the site: {why}",
        "bring your copy of the site up to date, and run the command again",
    )
