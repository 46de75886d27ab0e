"""The lock agent: a program that takes, renews and releases the site lock on the nodes.

It is a separate process with its own session. After Ctrl-Z Ansible keeps running, so the lock must
still be renewed; after ``kill -9`` of b2ct, the agent still releases it. It imports only the
standard library, to start quickly.

:mod:`b2ct.deploy.site_lock` writes a :class:`Request` to it, as a line of JSON, and reads a
verdict. A second verdict means that the lock is lost. Any further input, or end of file, releases
the lock.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import select
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, TypedDict

#: Runs on a node, as root, with the lock's file as argument.
NODE_SCRIPT: Final = Path(__file__).with_name("lock_on_node.sh").read_text("utf-8")
_LINE_PREFIX: Final = "b2ct-lock"
#: Errors after which a login is not retried, because that could lock the account.
_REFUSED_LOGIN: Final = re.compile(r"sudo|Sorry, try again|Permission denied|Host key|Too many")
#: Lines that ssh prints after the line with the actual cause of a failure.
_SSH_TRAILER_LINES: Final = (
    "Disconnected from",
    "kex_exchange",
    "stdio forw",
    "Connection closed by UNK",
)
#: Timeouts for a login, for the reply to a request, and for the reply to a release.
_LOGIN_TIMEOUT_S = 120.0
_REPLY_TIMEOUT_S = 15.0
_RELEASE_TIMEOUT_S = 2.0
#: How long to wait for slow nodes once a majority has replied, and how long to wait in total if the
#: lock is only queried.
_GRACE_S = 0.3
_QUERY_TIMEOUT_S = 3.0
_POLL_INTERVAL_S: Final = 0.05
_RETRY_S: Final = 1.0


class Node(TypedDict):
    """A node that can store the site lock, with the ssh command that runs the lock script.

    ``argv`` runs :data:`NODE_SCRIPT` there. ``typed`` is the input that sudo reads first.
    """

    name: str
    argv: list[str]
    typed: str


class Request(TypedDict):
    """A request to take the lock on ``nodes``, or only to query it if ``owner`` is empty.

    ``spares`` are used if none of the ``nodes`` replies. A lock with the same ``owner`` is taken
    over, because the caller knows that the run which took it has ended. ``who`` describes the run
    to other admins, and ``lease_s`` is how long the lock lasts without renewal.
    """

    nodes: list[Node]
    spares: list[Node]
    owner: str
    who: str
    lease_s: int


def _now() -> float:
    """Return a monotonic time that keeps counting while this workstation is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class _NodeLink:
    """The ssh connection to the lock script on one node; it is reopened whenever it breaks."""

    def __init__(self, node: Node) -> None:
        self.node = node
        #: The last reply: ``granted``, ``free``, ``other`` or ``failed``; empty before the first.
        self.answer = ""
        self.details = ""
        self.was_granted = False
        self.process: subprocess.Popen[bytes] | None = None
        self.ready = False
        #: The number of requests without a reply yet.
        self.pending = 0
        #: When to reconnect, to renew the lock, or to give up waiting for a reply.
        self.next_action_at = 0.0
        self._partial_line = b""
        self._last_message = ""

    def connect(self) -> None:
        """Start ssh with the lock script, and send the input that sudo needs."""
        self._partial_line = b""
        self._last_message = ""
        self.next_action_at = _now() + _LOGIN_TIMEOUT_S
        try:
            self.process = subprocess.Popen(
                self.node["argv"],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
        except OSError as error:
            self.fail(str(error))
        else:
            self._write(self.node["typed"])

    def send_request(self, request: str) -> None:
        """Send a request to the lock script, and set the deadline for its reply."""
        self.pending += 1
        self.next_action_at = _now() + _REPLY_TIMEOUT_S
        self._write(f"{_LINE_PREFIX} {request}\n")

    def _write(self, text: str) -> None:
        """Send text to the lock script. A closed connection is noticed later, by :meth:`read`."""
        assert self.process is not None
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(text.encode())

    def fileno(self) -> int:
        """Return the descriptor of ssh's output, so that ``select`` can wait on this link."""
        assert self.process is not None
        assert self.process.stdout is not None
        return self.process.stdout.fileno()

    def read(self, renew_s: float) -> None:
        """Read the node's output, record its replies, and fail the link if the login has ended.

        Lines from the lock script start with ``_LINE_PREFIX``. Other lines come from ssh or sudo,
        and the last relevant one is kept as the reason for a failure. After a reply, the next
        request is due in ``renew_s`` seconds.
        """
        chunk = os.read(self.fileno(), 1 << 16)
        *lines, self._partial_line = (self._partial_line + chunk).split(b"\n")
        for line in (raw_line.decode(errors="replace").strip() for raw_line in lines):
            prefix, _, reply = line.partition(" ")
            if prefix != _LINE_PREFIX:
                if line and not (self._last_message and line.startswith(_SSH_TRAILER_LINES)):
                    self._last_message = line
            elif reply == "ready":
                self.ready = True
                self.next_action_at = 0.0
            else:
                self.answer, _, self.details = reply.partition(" ")
                self.was_granted |= self.answer == "granted"
                self.pending -= 1
                self.next_action_at = _now() + renew_s
        # After "Sorry, try again", sudo would wait forever for another password.
        if not chunk or self._last_message.startswith("Sorry, try again"):
            self.fail(self._last_message or "the connection was closed")

    def fail(self, reason: str) -> None:
        """Close the link, record the reason, and schedule a reconnection.

        A refused login is never retried, because that could lock the account. A node that has
        granted the lock is always retried, and sooner. An earlier answer "other" (another run has
        the lock) is kept.
        """
        self.close()
        if self.answer != "other":
            self.answer = "failed"
            self.details = reason
        is_login_refused = not self.was_granted and _REFUSED_LOGIN.search(reason)
        if is_login_refused:
            self.next_action_at = float("inf")
        else:
            retry_delay_s = _RETRY_S if self.was_granted else 5 * _RETRY_S
            self.next_action_at = _now() + retry_delay_s

    def close(self) -> None:
        """End the ssh process, and reset the link to its unconnected state."""
        if self.process is not None:
            # Leaving the block closes the pipes, which ends the script that sudo started.
            with self.process, contextlib.suppress(PermissionError):
                self.process.kill()
        self.process = None
        self.ready = False
        self.pending = 0


class _LockAgent:
    """Takes the lock on a majority of the nodes, renews it, and releases it."""

    def __init__(self, request: Request) -> None:
        self._request = request
        self._links = [_NodeLink(node) for node in request["nodes"]]
        self._token = uuid.uuid4().hex
        self._started_at = _now()
        self._state = "trying"
        self._renew_s = request["lease_s"] / 12

    def verdicts(self) -> Iterator[dict[str, Any]]:
        """Yield the outcome of taking the lock, and a second verdict if it is later lost.

        A verdict is a JSON object whose ``is`` says "held", "free", "other" (another run has the
        lock) or "expired". Once the lock is held, the nodes are told that this run's state is now
        "running".
        """
        verdict = self._acquire()
        if verdict and verdict["is"] == "held":
            self._state = "running"
            for link in self._links:
                if link.ready:
                    self._send_request(link)
            yield verdict
            verdict = self._renew_until_lost()
        if verdict:
            self.release()
            yield verdict

    def _acquire(self) -> dict[str, Any] | None:  # noqa: PLR0911 - one for each outcome
        """Take or query the lock, and return the verdict, or None if b2ct has stopped waiting.

        If two runs start together, at most one gets a majority of the nodes. Without a majority, a
        run proceeds only if the connections to all remaining nodes have failed. If no node answers,
        not even a spare, the verdict is still "held", with the reason under ``nowhere``.
        """
        is_query = not self._request["owner"]
        spares = self._request["spares"]
        grace_deadline = float("inf")
        while self._poll():
            if foreign := self._foreign_lock("running"):
                return foreign
            approvals = [link.answer in {"granted", "free"} for link in self._links]
            # The first node breaks a tie.
            votes = sum(approvals)
            has_majority = 2 * votes > len(approvals) or (
                2 * votes == len(approvals) and approvals[0]
            )
            if has_majority:
                grace_deadline = min(grace_deadline, _now() + _GRACE_S)
            is_waiting = not all(link.answer for link in self._links)
            if is_query:
                if not is_waiting or _now() > min(
                    grace_deadline, self._started_at + _QUERY_TIMEOUT_S
                ):
                    return {"is": "free"}
            elif has_majority and (not is_waiting or _now() > grace_deadline):
                return {"is": "held"}
            elif is_waiting:
                continue
            elif foreign := self._foreign_lock("trying"):
                return foreign
            elif any(approvals):
                return {"is": "held"}
            elif spares:
                self._links += [_NodeLink(node) for node in spares]
                spares = []
            else:
                first_link = self._links[0]
                return {"is": "held", "nowhere": f"{first_link.node['name']}: {first_link.details}"}
        return None

    def _renew_until_lost(self) -> dict[str, Any] | None:
        """Renew the lock; return a verdict if it is lost, or None when the run has ended.

        The lock is lost if another run takes it, or if this process was suspended for almost a
        whole lease. Unreachable nodes do not count as a loss: the run itself may have cut their
        network or power.
        """
        last_poll_at = _now()
        while self._poll():
            if foreign := self._foreign_lock("running"):
                return foreign
            if _now() - last_poll_at > self._request["lease_s"] - self._renew_s:
                return {"is": "expired"}
            last_poll_at = _now()
        return None

    def _foreign_lock(self, state: str) -> dict[str, Any] | None:
        """Return the verdict "other" if a node reports another run's lock, otherwise None.

        Only a lock in ``state`` counts: "trying" while that run is still acquiring it, or "running"
        once it holds it.
        """
        for link in self._links:
            if link.answer == "other" and link.details.startswith(state):
                # The details are "STATE AGE LEFT HOLDER"; the holder may be missing.
                _, age_s, remaining_s, holder = (*link.details.split(" ", 3), "")[:4]
                return {
                    "is": "other",
                    "age_s": int(age_s),
                    "left_s": int(remaining_s),
                    "who": holder,
                }
        return None

    def _poll(self) -> bool:
        """Reconnect, renew or time out each link that is due, then read the nodes' replies.

        Return False once b2ct no longer needs the lock, which it signals by input or EOF on stdin.
        """
        for link in self._links:
            if _now() < link.next_action_at:
                continue
            if link.process is None:
                link.connect()
            elif link.ready and not link.pending:
                self._send_request(link)
            else:
                link.fail("no answer")
        return self._read_replies(sys.stdin)

    def _read_replies(self, *extra_files: Any) -> bool:  # noqa: ANN401 - anything that select takes
        """Wait briefly and read the nodes' replies; return False if an extra file is readable."""
        links = [link for link in self._links if link.process]
        readable = select.select([*links, *extra_files], [], [], _POLL_INTERVAL_S)[0]
        for link in links:
            if link in readable:
                link.read(self._renew_s)
        return not any(file in readable for file in extra_files)

    def _send_request(self, link: _NodeLink, verb: str = "") -> None:
        """Send a request line to the lock script on a node.

        Without ``verb``, the request is ``look`` if the lock is only queried, ``renew`` if this
        node has granted it before, and otherwise ``take``.
        """
        owner = self._request["owner"]
        lease_s = self._request["lease_s"]
        holder = self._request["who"]
        if not verb:
            if not owner:
                verb = "look"
            elif link.was_granted:
                verb = "renew"
            else:
                verb = "take"
        age_s = int(_now() - self._started_at)
        link.send_request(
            f"{verb} {self._token} {owner or '-'} {self._state} {lease_s} {age_s} {holder}"
        )

    def release(self) -> None:
        """Release the lock on the reachable nodes; on the other nodes it expires."""
        ready_links = [link for link in self._links if link.ready and self._request["owner"]]
        for link in ready_links:
            self._send_request(link, "release")
        deadline = _now() + _RELEASE_TIMEOUT_S
        while any(link.pending for link in ready_links) and _now() < deadline:
            self._read_replies()
        # Let ssh end by itself: the site's second lock may share this connection for its release.
        for process in [link.process for link in ready_links if link.process]:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.communicate(timeout=max(deadline - _now(), 0))
        for link in self._links:
            link.close()


def main() -> None:
    """Read one request from stdin, and write the verdicts to stdout."""
    # Ignore the signals that end b2ct, so that this program has time to release the lock.
    for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(signal_number, lambda *_: None)
    if line := sys.stdin.readline():
        agent = _LockAgent(json.loads(line))
        try:
            for verdict in agent.verdicts():
                with contextlib.suppress(BrokenPipeError):
                    os.write(sys.stdout.fileno(), f"{json.dumps(verdict)}\n".encode())
        finally:
            agent.release()


if __name__ == "__main__":
    main()
