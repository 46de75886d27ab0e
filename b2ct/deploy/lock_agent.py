"""The program that takes the lock on the nodes, renews it, and releases it.

It is a process of its own, with its own session: after Ctrl-Z Ansible goes on, and so must the
lock; after ``kill -9`` of b2ct it still releases it. It imports only the standard library, to start
quickly. :mod:`b2ct.deploy.site_lock` writes a :class:`Request` to it, as a line of JSON, and reads
a verdict. A second verdict means that the lock is lost. Any further input, or its end, releases it.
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
ON_NODE: Final = Path(__file__).with_name("lock_on_node.sh").read_text("utf-8")
_MARK: Final = "b2ct-lock"
#: To repeat such a login could lock the account.
_REFUSED_LOGIN: Final = re.compile(r"sudo|Sorry, try again|Permission denied|Host key|Too many")
#: What ssh says after its reason.
_LAST_WORDS: Final = ("Disconnected from", "kex_exchange", "stdio forw", "Connection closed by UNK")
#: How long a login, a later answer and the answer to a release may take.
_LOGIN_S = 120.0
_ANSWER_S = 15.0
_RELEASE_S = 2.0
#: How long slower nodes are waited for when most have answered, and all when the lock is only read.
_GRACE_S = 0.3
_LOOK_S = 3.0
_TICK_S: Final = 0.05
_RETRY_S: Final = 1.0


class Node(TypedDict):
    """The command that starts :data:`ON_NODE`, and what sudo reads first."""

    name: str
    argv: list[str]
    typed: str


class Request(TypedDict):
    """``spares`` are asked if none of the ``nodes`` answers. Without ``owner``, only look.

    A lock of the same ``owner`` is taken over: the caller knows that its run has ended.
    """

    nodes: list[Node]
    spares: list[Node]
    owner: str
    who: str
    lease_s: int


def _now() -> float:
    """Return a time that goes on while this machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class _Link:
    """The connection to one node, made again whenever it breaks."""

    def __init__(self, node: Node) -> None:
        self.node = node
        #: ``granted``, ``free``, ``other``, ``failed``; empty before the first answer.
        self.answer = ""
        self.details = ""
        self.was_granted = False
        self.process: subprocess.Popen[bytes] | None = None
        self.ready = False
        #: How many requests it has not answered yet.
        self.pending = 0
        #: When to connect, to renew, or to give up waiting.
        self.due = 0.0
        self._rest = b""
        self._last = ""

    def connect(self) -> None:
        self._rest = b""
        self._last = ""
        self.due = _now() + _LOGIN_S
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

    def ask(self, request: str) -> None:
        self.pending += 1
        self.due = _now() + _ANSWER_S
        self._write(f"{_MARK} {request}\n")

    def _write(self, text: str) -> None:
        assert self.process is not None
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(text.encode())

    def fileno(self) -> int:
        assert self.process is not None
        assert self.process.stdout is not None
        return self.process.stdout.fileno()

    def read(self, renew_s: float) -> None:
        part = os.read(self.fileno(), 1 << 16)
        *lines, self._rest = (self._rest + part).split(b"\n")
        for line in (raw.decode(errors="replace").strip() for raw in lines):
            mark, _, rest = line.partition(" ")
            if mark != _MARK:
                if line and not (self._last and line.startswith(_LAST_WORDS)):
                    self._last = line
            elif rest == "ready":
                self.ready = True
                self.due = 0.0
            else:
                self.answer, _, self.details = rest.partition(" ")
                self.was_granted |= self.answer == "granted"
                self.pending -= 1
                self.due = _now() + renew_s
        # sudo waits for another password.
        if not part or self._last.startswith("Sorry, try again"):
            self.fail(self._last or "the connection was closed")

    def fail(self, why: str) -> None:
        self.close()
        if self.answer != "other":
            self.answer = "failed"
            self.details = why
        hopeless = not self.was_granted and _REFUSED_LOGIN.search(why)
        if hopeless:
            self.due = float("inf")
        else:
            retry_delay_s = _RETRY_S if self.was_granted else 5 * _RETRY_S
            self.due = _now() + retry_delay_s

    def close(self) -> None:
        if self.process is not None:
            # At the end of the block its pipes are closed, which ends what sudo has started.
            with self.process, contextlib.suppress(PermissionError):
                self.process.kill()
        self.process = None
        self.ready = False
        self.pending = 0


class _Keeper:
    def __init__(self, request: Request) -> None:
        self._request = request
        self._links = [_Link(node) for node in request["nodes"]]
        self._token = uuid.uuid4().hex
        self._begun = _now()
        self._state = "trying"
        self._renew_s = request["lease_s"] / 12

    def verdicts(self) -> Iterator[dict[str, Any]]:
        """Yield whether the lock is taken, and later whether it is lost."""
        verdict = self._decide()
        if verdict and verdict["is"] == "held":
            self._state = "running"
            for link in self._links:
                if link.ready:
                    self._ask(link)
            yield verdict
            verdict = self._keep()
        if verdict:
            self.release()
            yield verdict

    def _decide(self) -> dict[str, Any] | None:  # noqa: PLR0911 - one for each outcome
        """Take the lock or look at it; None if b2ct does not wait for that any more.

        Of two runs that begin together, at most one gets most of the nodes. With fewer, a run
        begins only if all the others have failed to answer.
        """
        looks = not self._request["owner"]
        spares = self._request["spares"]
        enough = float("inf")
        while self._step():
            if other := self._other("running"):
                return other
            good = [link.answer in {"granted", "free"} for link in self._links]
            # The first node breaks a tie.
            votes = sum(good)
            most = 2 * votes > len(good) or (2 * votes == len(good) and good[0])
            if most:
                enough = min(enough, _now() + _GRACE_S)
            waits = not all(link.answer for link in self._links)
            if looks:
                if not waits or _now() > min(enough, self._begun + _LOOK_S):
                    return {"is": "free"}
            elif most and (not waits or _now() > enough):
                return {"is": "held"}
            elif waits:
                continue
            elif other := self._other("trying"):
                return other
            elif any(good):
                return {"is": "held"}
            elif spares:
                self._links += [_Link(node) for node in spares]
                spares = []
            else:
                first = self._links[0]
                return {"is": "held", "nowhere": f"{first.node['name']}: {first.details}"}
        return None

    def _keep(self) -> dict[str, Any] | None:
        """Renew the lock until it is lost; None when the run has ended.

        Nodes that do not answer do not end it: the run itself may have cut their network or power.
        """
        last = _now()
        while self._step():
            if other := self._other("running"):
                return other
            if _now() - last > self._request["lease_s"] - self._renew_s:
                return {"is": "expired"}
            last = _now()
        return None

    def _other(self, state: str) -> dict[str, Any] | None:
        for link in self._links:
            if link.answer == "other" and link.details.startswith(state):
                # The details are "STATE AGE LEFT HOLDER"; the holder may be missing.
                _, age, left, who = (*link.details.split(" ", 3), "")[:4]
                return {"is": "other", "age_s": int(age), "left_s": int(left), "who": who}
        return None

    def _step(self) -> bool:
        """Do what is due, and read answers; return whether b2ct still needs this program."""
        for link in self._links:
            if _now() < link.due:
                continue
            if link.process is None:
                link.connect()
            elif link.ready and not link.pending:
                self._ask(link)
            else:
                link.fail("no answer")
        return self._read(sys.stdin)

    def _read(self, *others: Any) -> bool:  # noqa: ANN401 - anything that select takes
        links = [link for link in self._links if link.process]
        readable = select.select([*links, *others], [], [], _TICK_S)[0]
        for link in links:
            if link in readable:
                link.read(self._renew_s)
        return not any(other in readable for other in others)

    def _ask(self, link: _Link, verb: str = "") -> None:
        owner = self._request["owner"]
        lease_s = self._request["lease_s"]
        who = self._request["who"]
        if not verb:
            if not owner:
                verb = "look"
            elif link.was_granted:
                verb = "renew"
            else:
                verb = "take"
        age_s = int(_now() - self._begun)
        link.ask(f"{verb} {self._token} {owner or '-'} {self._state} {lease_s} {age_s} {who}")

    def release(self) -> None:
        """Release the lock on the nodes that answer; on the others it expires."""
        asked = [link for link in self._links if link.ready and self._request["owner"]]
        for link in asked:
            self._ask(link, "release")
        end = _now() + _RELEASE_S
        while any(link.pending for link in asked) and _now() < end:
            self._read()
        # The site's other lock may need this login for its own release: ssh waits for that.
        for process in [link.process for link in asked if link.process]:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.communicate(timeout=max(end - _now(), 0))
        for link in self._links:
            link.close()


def main() -> None:
    """Serve one request."""
    # What ends b2ct must leave this program the time to release the lock.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    if line := sys.stdin.readline():
        keeper = _Keeper(json.loads(line))
        try:
            for verdict in keeper.verdicts():
                with contextlib.suppress(BrokenPipeError):
                    os.write(sys.stdout.fileno(), f"{json.dumps(verdict)}\n".encode())
        finally:
            keeper.release()


if __name__ == "__main__":
    main()
