"""The site lock on the nodes, which applies to every admin and every copy of the site.

Up to three nodes store it, as a lease that :mod:`b2ct.deploy.lock_agent` renews.
docs/reference/deployment.md, The site lock, describes it from the admin's point of view.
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

#: The lock file on a node. Tests, whose nodes share one host, set ``B2CT_LOCK_FILE`` instead.
NODE_LOCK_FILE: Final = "/run/b2ct-lock"
#: How long the lock stays valid without being renewed.
LEASE_S: Final = 60
_LOCK_NODE_COUNT: Final = 3

#: Returns the connection to a node; raises B2ctError for one that only Ansible can reach.
ConnectionTo = Callable[[str], Connection]


@contextlib.contextmanager
def hold(
    site: Site,
    connection_to: ConnectionTo,
    state_dir: Path,
    suffix: str = "",
    sockets: Path | None = None,
) -> Iterator[str]:
    """Hold the lock on the nodes until the block ends; call this only in the main thread.

    Yield the reason why no node stores the lock, or an empty string if one does. If the lock is
    lost, the block is interrupted as if by Ctrl-C.

    ``state_dir`` is this user's state directory for this copy of the site. The caller holds the
    copy's :func:`b2ct.deploy.lock.hold`, so any earlier lock taken from this copy is stale.

    ``suffix`` is appended to the file name, to take a second lock on the same site. Both locks
    share the ssh socket directory ``sockets``. The lock without a suffix reuses the connections of
    the other, which must be held longer; if there are none, it logs in by itself.

    :raises B2ctError: another run holds the lock, or it was lost.
    """
    nodes, no_lock_reason = _lock_nodes(site, connection_to, None, suffix, sockets)
    if not nodes:
        yield no_lock_reason
        return
    with _run_agent(nodes, _owner_id(state_dir)) as agent:
        verdict = _read_verdict(agent)
        if verdict["is"] == "other":
            raise lock.LockTakenError(
                _holder_from_verdict(verdict),
                "wait until it has ended; if its workstation is gone, the lock ends by itself in"
                f" {verdict['left_s']} s",
            )
        if verdict["is"] != "held":
            raise B2ctError("cannot lock the site: the program that keeps the lock has ended")
        with _interrupt_on_lock_loss(agent):
            yield verdict.get("nowhere", "")


def holder(site: Site, connection_to: ConnectionTo) -> lock.Holder | None:
    """Return the run that holds the lock on the nodes, or None."""
    nodes, _ = _lock_nodes(site, connection_to, _LOCK_NODE_COUNT)
    if not nodes:
        return None
    with _run_agent(nodes, "") as agent:
        return _holder_from_verdict(_read_verdict(agent))


def _lock_nodes(
    site: Site,
    connection_to: ConnectionTo,
    max_nodes: int | None = None,
    suffix: str = "",
    sockets: Path | None = None,
) -> tuple[list[lock_agent.Node], str]:
    """Return the nodes that can store the site lock, and an explanation in case there are none.

    These are the nodes that b2ct can connect to by itself, control nodes first. Their order depends
    on neither ``--limit`` nor the order in site.yml. The lock with a ``suffix`` opens shared ssh
    connections in ``sockets``, which the lock without one reuses.
    """
    control_nodes = site.with_role(Role.CONTROL)
    lock_file = os.environ.get("B2CT_LOCK_FILE") or NODE_LOCK_FILE
    command = f"set -- {shlex.quote(lock_file + suffix)}\n{lock_agent.NODE_SCRIPT}"
    nodes: list[lock_agent.Node] = []
    no_lock_reason = "the site has no nodes"
    for name in sorted(site.nodes, key=lambda name: (name not in control_nodes, name)):
        try:
            connection = connection_to(name)
        except B2ctError as error:
            no_lock_reason = error.message
            continue
        # ssh uses the first value of an option, so these must come first.
        control_options = (
            "-o",
            f"ControlMaster={'auto' if suffix else 'no'}",
            "-o",
            "ControlPersist=no",
        )
        connection = replace(connection, options=(*control_options, *connection.options))
        argv, stdin = NodeBackend(connection, sockets, 0).call(command)
        nodes.append({"name": name, "argv": argv, "typed": (stdin or b"").decode()})
        if len(nodes) == max_nodes:
            break
    return nodes, no_lock_reason


def _owner_id(state_dir: Path) -> str:
    """Return an ID that is unique to this user, this workstation and this copy of the site."""
    file = state_dir / "lock-owner"
    try:
        if not file.exists() or not file.read_bytes():
            file.write_text(uuid.uuid4().hex, encoding="ascii")
        # Include the host name, because several workstations may share a home directory.
        return hashlib.sha256(file.read_bytes() + socket.gethostname().encode()).hexdigest()[:32]
    except OSError as error:
        raise B2ctError(
            f"cannot write {file}: {error.strerror}", "set XDG_STATE_HOME to a folder of your own"
        ) from None


@contextlib.contextmanager
def _run_agent(nodes: list[lock_agent.Node], owner: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run the lock agent, the process that takes and renews the lock, during the block.

    The first nodes store the lock, and the others are spares. With an empty ``owner``, the agent
    only queries the lock. After the block, it releases the lock and exits.
    """
    request = lock_agent.Request(
        nodes=nodes[:_LOCK_NODE_COUNT],
        spares=nodes[_LOCK_NODE_COUNT:],
        owner=owner,
        who=lock.this_process().as_json(),
        lease_s=LEASE_S,
    )
    names = ", ".join(node["name"] for node in nodes[:_LOCK_NODE_COUNT])
    with (
        debug.timed("ssh", names, "site lock"),
        subprocess.Popen(
            [sys.executable, "-I", "-S", lock_agent.__file__],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        ) as agent,
    ):
        assert agent.stdin is not None
        try:
            agent.stdin.write(f"{json.dumps(request)}\n".encode())
            yield agent
        finally:
            # Closing the pipe is not enough, because a forked process may also hold it open.
            with contextlib.suppress(BrokenPipeError):
                agent.stdin.write(b"\n")
            agent.wait()


def _read_verdict(agent: subprocess.Popen[bytes]) -> dict[str, Any]:
    """Read the lock agent's next message about the state of the lock.

    Its key ``is`` says "held", "free", "other" (another run has the lock) or "expired". If the
    agent has exited, it says "ended".
    """
    assert agent.stdout is not None
    verdict: dict[str, Any] = json.loads(agent.stdout.readline() or '{"is": "ended"}')
    return verdict


def _holder_from_verdict(verdict: dict[str, Any]) -> lock.Holder | None:
    """Return the other run that the lock agent reports as holding the lock, or None.

    Its start time is computed from the lock's age, so that it follows this workstation's clock.
    """
    lock_holder = lock.parse_holder(verdict.get("who", ""))
    return lock_holder and replace(
        lock_holder, since=datetime.now(UTC) - timedelta(seconds=verdict["age_s"])
    )


@contextlib.contextmanager
def _interrupt_on_lock_loss(agent: subprocess.Popen[bytes]) -> Iterator[None]:
    """Interrupt the block as if by Ctrl-C when the site lock is lost, then raise an error.

    The lock is lost when the agent that renews it writes to its pipe or exits. The kernel sends
    SIGIO for both.
    """
    assert agent.stdout is not None
    pipe = agent.stdout
    is_lost = False

    def interrupt(*_: object) -> None:
        """Handle SIGIO: raise KeyboardInterrupt once if the agent's pipe is readable."""
        nonlocal is_lost
        if callable(previous_handler):  # the handler of a lock that was taken earlier
            previous_handler(signal.SIGIO, None)
        if not is_lost and select.select([pipe], [], [], 0)[0]:
            is_lost = True
            raise KeyboardInterrupt

    previous_handler = signal.getsignal(signal.SIGIO)
    flags = fcntl.fcntl(pipe, fcntl.F_GETFL)
    signal.signal(signal.SIGIO, interrupt)
    try:
        fcntl.fcntl(pipe, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(pipe, fcntl.F_SETFL, flags | os.O_ASYNC)
        interrupt()
        yield
    finally:
        fcntl.fcntl(pipe, fcntl.F_SETFL, flags)
        signal.signal(signal.SIGIO, previous_handler)
        if is_lost:
            raise _lock_lost_error(_read_verdict(agent)) from None


def _lock_lost_error(verdict: dict[str, Any]) -> B2ctError:
    """Return the error that explains why this run has lost the site lock."""
    why = {
        "other": (
            "another run has taken it:"
            f" {_holder_from_verdict(verdict) or 'its holder is not known'}"
        ),
        "expired": "it expired while this workstation was suspended",
        "ended": "the program that keeps it was ended",
    }[verdict["is"]]
    return B2ctError(
        f"this run was stopped, because it has lost the lock of the site: {why}",
        "bring your copy of the site up to date, and run the command again",
    )
