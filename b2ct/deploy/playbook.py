"""Run ansible-playbook: report its events as they come, and write its output to the log.

Ansible reads passwords from anonymous memory (``/dev/fd/N``): they are in no file, in no
environment and in no process list. The log holds Ansible's output without the secrets of the
vault.
"""

from __future__ import annotations

import contextlib
import json
import os
import selectors
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Any, Final

from b2ct.deploy import mitogen
from b2ct.deploy.events import Event, parse
from b2ct.deploy.on_host import Unfinished
from b2ct.process import ansible_locale, tied
from b2ct.redact import Redactor

#: How long a playbook may take to end after Ctrl-C, in seconds.
_PATIENCE_S: Final = 15.0
_CHUNK: Final = 1 << 16
_FORKS: Final = 25
#: With -P, Python does not take another b2ct from the current folder.
_PROGRAM: Final = (sys.executable, "-P", "-m", "b2ct.deploy.start_ansible")

OnEvent = Callable[[Event], None]


@dataclass(frozen=True)
class Call:
    """Arguments of ansible-playbook that are the same for every stage of a run."""

    inventory: Path
    limit: str | None = None
    check: bool = False
    user: str | None = None
    become_password: str | None = field(default=None, repr=False)
    #: Pairs of a vault identity and its password.
    vault: tuple[tuple[str, bytes], ...] = field(default=(), repr=False)
    extra: tuple[str, ...] = ()
    verbosity: int = 0
    #: A folder in which the stages of a run share the facts of the hosts.
    facts: Path | None = None
    #: By default Mitogen is used, unless Ansible's settings name a strategy.
    mitogen: bool = field(default_factory=lambda: _is_default("DEFAULT_STRATEGY"))


@dataclass(frozen=True)
class Ended:
    """How the call ended. ``last`` are the last lines of its output."""

    code: int
    last: tuple[str, ...]


class Ansible:
    """An ansible-playbook that is started before its playbook is known, and runs one.

    Its start takes most of a second, for which a stage then need not wait.
    """

    def __init__(self, call: Call) -> None:
        self._call = call
        with contextlib.ExitStack() as stack:
            self._vault = [
                (name, stack.enter_context(_in_memory(text))) for name, text in call.vault
            ]
            self._become = None
            if call.become_password is not None:
                self._become = stack.enter_context(_in_memory(call.become_password.encode()))
            self._text = stack.enter_context(_in_memory(b""))
            self._events, theirs = os.pipe()
            stack.callback(os.close, self._events)
            passed = [theirs, self._text, *(fd for _, fd in self._vault)]
            passed += [self._become] if self._become is not None else []
            try:
                self._process = subprocess.Popen(
                    # Ansible ends its workers in order when this process is gone.
                    tied(_PROGRAM, signal.SIGTERM),
                    bufsize=0,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    env=_environment(theirs, call),
                    pass_fds=passed,
                    start_new_session=True,
                )
            finally:
                os.close(theirs)
            # At the end of its input, it removes its temporary folder and ends.
            stack.enter_context(self._process)
            self._stack = stack.pop_all()

    def run(
        self,
        playbook: Path | str,
        limit: str | None,
        log: IO[str],
        redact: Redactor,
        on_event: OnEvent,
        *,
        unfinished: Mapping[str, Unfinished] | None = None,
    ) -> Ended:
        """Run a playbook to its end.

        :param playbook: its file, or its text.
        :param limit: replaces that of the call.
        :param unfinished: what earlier runs have left on each host, to make up for.
        :raises KeyboardInterrupt: after Ctrl-C, when the playbook has ended.
        """
        if isinstance(playbook, str):
            log.write(f"{playbook}\n")
            os.write(self._text, playbook.encode())
            playbook = Path(f"/dev/fd/{self._text}")
        argv = _argv(replace(self._call, limit=limit), playbook, self._vault, self._become)
        log.write(redact(f"$ ansible-playbook {' '.join(argv)}\n"))
        log.flush()
        reader = _Reader(log, redact, on_event)
        assert self._process.stdin is not None
        try:
            # If it could not start, its output says why.
            with contextlib.suppress(BrokenPipeError), self._process.stdin as arguments:
                arguments.write(f"{json.dumps([argv, unfinished])}\n".encode())
            reader.read(self._process, self._events)
            code = self._process.wait()
        except BaseException:
            _end(self._process)
            raise
        return Ended(code, tuple(reader.last))

    def close(self) -> None:
        """End it, if it still waits for a playbook."""
        self._stack.close()


def _argv(
    call: Call, playbook: Path, secrets: Sequence[tuple[str, int]], become: int | None
) -> list[str]:
    argv = ["-i", str(call.inventory)]
    if call.limit:
        argv += ["--limit", call.limit]
    if call.check:
        argv += ["--check", "--diff"]
    if call.user:
        argv += ["--user", call.user]
    for name, descriptor in secrets:
        argv += ["--vault-id", f"{name}@/dev/fd/{descriptor}"]
    if become is not None:
        argv += ["--become-password-file", f"/dev/fd/{become}"]
    if call.verbosity:
        argv.append("-" + "v" * call.verbosity)
    return [*argv, *call.extra, str(playbook)]


def _environment(events: int, call: Call) -> Mapping[str, str]:
    kept = {
        name: value
        for name, value in os.environ.items()
        # Passwords are passed with --vault-id: Ansible would ask these sources a second time.
        if name not in {"ANSIBLE_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_IDENTITY_LIST"}
    }
    enabled = [
        name for name in (kept.get("ANSIBLE_CALLBACKS_ENABLED"), "b2ct.cloud.events") if name
    ]
    kept |= {
        "ANSIBLE_CALLBACKS_ENABLED": ",".join(enabled),
        "ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED": "true",
        "ANSIBLE_NOCOLOR": "1",
        "B2CT_EVENTS_FD": str(events),
        "PYTHONUNBUFFERED": "1",
    }
    kept.pop("ANSIBLE_FORCE_COLOR", None)
    kept |= ansible_locale()
    for setting, variable, value in (
        ("DEFAULT_FORKS", "ANSIBLE_FORKS", str(_FORKS)),
        ("DEFAULT_GATHERING", "ANSIBLE_GATHERING", "smart"),
        ("ANSIBLE_PIPELINING", "ANSIBLE_PIPELINING", "true"),
    ):
        if _is_default(setting):
            kept[variable] = value
    if call.facts is not None and _is_default("CACHE_PLUGIN"):
        kept["ANSIBLE_CACHE_PLUGIN"] = "jsonfile"
        kept["ANSIBLE_CACHE_PLUGIN_CONNECTION"] = str(call.facts)
    return kept | mitogen.settings() if call.mitogen else kept


def _is_default(setting: str) -> bool:
    from ansible import constants

    origin: Any = constants.config.get_config_value_and_origin(setting)[1]
    return bool(origin == "default")


@contextlib.contextmanager
def _in_memory(text: bytes) -> Iterator[int]:
    """Return a descriptor of a text in memory, which Ansible reads as a file."""
    descriptor = os.memfd_create("b2ct", os.MFD_CLOEXEC)
    try:
        os.fchmod(descriptor, 0o600)
        os.write(descriptor, text)
        yield descriptor
    finally:
        os.close(descriptor)


class _Reader:
    """Read the events and the output of a playbook at the same time."""

    def __init__(self, log: IO[str], redact: Redactor, on_event: OnEvent) -> None:
        self._log = log
        self._redact = redact
        self._on_event = on_event
        self.last: list[str] = []

    def read(self, process: subprocess.Popen[bytes], events: int) -> None:
        """Read until the playbook has ended."""
        assert process.stdout is not None
        buffers = {events: b"", process.stdout.fileno(): b""}
        with selectors.DefaultSelector() as selector:
            for descriptor in buffers:
                selector.register(descriptor, selectors.EVENT_READ)
            while selector.get_map():
                ready = selector.select(0.5)
                for key, _ in ready:
                    chunk = os.read(key.fd, _CHUNK)
                    *lines, rest = (buffers[key.fd] + chunk).split(b"\n")
                    buffers[key.fd] = rest
                    if not chunk:
                        selector.unregister(key.fd)
                        lines = [rest] if rest else []
                    for line in lines:
                        self._take(line.decode(errors="replace"), is_event=key.fd == events)
                # A process that a task left running may keep the pipes open: do not wait for it.
                if not ready and process.poll() is not None:
                    break
        self._log.flush()

    def _take(self, line: str, *, is_event: bool) -> None:
        clear = self._redact(line)
        if is_event:
            event = parse(clear)
            if event is not None:
                self._on_event(event)
            return
        self._log.write(clear + "\n")
        self._log.flush()
        if clear.strip():
            self.last = [*self.last[-9:], clear]


def _end(process: subprocess.Popen[bytes]) -> None:
    """End a playbook: first as Ctrl-C does, so that Ansible cleans up, then by force."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        if process.poll() is not None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(_PATIENCE_S)
