"""Run ansible-playbook: report its events as they come, and write its output to the log.

Ansible reads passwords from anonymous memory (``/dev/fd/N``) and from a pipe: they are in no file,
in no environment and in no process list. The log holds Ansible's output without the secrets of the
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
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, Any, Final

from b2ct.deploy import mitogen
from b2ct.deploy.events import Event, Result, Status, StillRunning, Waiting, parse
from b2ct.deploy.on_host import Unfinished
from b2ct.deploy.own_playbooks import WATCH
from b2ct.node.programs.transfers import WAITING
from b2ct.remote.fleet import ssh_setting
from b2ct.remote.hosts import AT_ONCE
from b2ct.system.process import tied
from b2ct.system.workstation import ansible_locale
from b2ct.text import debug
from b2ct.text.redact import Redactor
from iso_builder.memory_file import memory_file

#: How long a playbook may take to end after Ctrl-C, in seconds.
_PATIENCE_S: Final = 15.0
_CHUNK: Final = 1 << 16
#: Ansible needs much less to skip a task.
_STILL_RUNNING_S: Final = 2.0
#: Each fork takes 25 to 40 MB. With more hosts they are larger, and so there are fewer of them.
FORKS: Final = 17
_FEWEST_FORKS: Final = 6
#: With the variables of 150 hosts, one takes up to 70 MB.
_FORKS_OF_WAVES: Final = 4
#: How many playbooks one Ansible takes: more than there are stages.
_PLAYBOOKS: Final = 32
#: With -P, Python does not take another b2ct from the current folder.
_PROGRAM: Final = (sys.executable, "-P", "-m", "b2ct.deploy.start_ansible")
_CALLBACKS: Final = ("b2ct.cloud.events", "b2ct.cloud.catch_up", "b2ct.cloud.preload")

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
    forks: int = FORKS
    #: Report what is read outside of the inventory's folder.
    watch: bool = False
    #: Let each fact be a variable, too. Ansible copies them all for each task and host.
    inject_facts: bool = True
    #: By default Mitogen is used, unless Ansible's settings name a strategy.
    mitogen: bool = field(default_factory=lambda: _is_default("DEFAULT_STRATEGY"))
    #: Each host has a named key, so ssh need not offer those of the agent first.
    names_keys: bool = False


@dataclass(frozen=True)
class Ended:
    """How the call ended. ``last`` are the last lines of its output."""

    code: int
    last: tuple[str, ...]


class Ansible:
    """An ansible-playbook that runs the playbooks that it is given, until one fails.

    Its start and Mitogen's take longer than many a stage. So its playbooks are named pipes, each
    of which it opens when it has finished the one before, and in which it waits for the next.

    :param unfinished: what earlier runs have left on each host, to make up for.
    :param first: the text of a playbook that it begins at once; :meth:`run` without one waits.
    """

    def __init__(
        self, call: Call, unfinished: Mapping[str, Unfinished] | None = None, first: str = ""
    ) -> None:
        with contextlib.ExitStack() as stack:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="b2ct-")))
            (folder / "unfinished.json").write_text(json.dumps(unfinished))
            self._pipes = [folder / str(number) for number in range(_PLAYBOOKS)]
            for pipe in self._pipes:
                os.mkfifo(pipe)
            (folder / "first.yml").write_text(first, encoding="utf-8")
            files = [folder / "first.yml", *self._pipes] if first else self._pipes
            vault = [(name, stack.enter_context(_in_memory(text))) for name, text in call.vault]
            become = stack.enter_context(_in_pipe(call.become_password or ""))
            self._events, theirs = os.pipe()
            stack.callback(os.close, self._events)
            self._argv = _argv(call, vault)
            try:
                with _heeding_ctrl_c():
                    self._process = subprocess.Popen(
                        # Ansible ends its workers in order when this process is gone.
                        tied(
                            [*_PROGRAM, str(folder), *self._argv, *map(str, files)], signal.SIGTERM
                        ),
                        bufsize=0,
                        stdin=become,
                        stdout=subprocess.PIPE,
                        stderr=subprocess.STDOUT,
                        env=_environment(theirs, call),
                        pass_fds=[theirs, *(fd for _, fd in vault)],
                        start_new_session=True,
                    )
            finally:
                os.close(theirs)
            stack.enter_context(self._process)
            stack.callback(_end, self._process)
            self._stack = stack.pop_all()
        self._open: IO[str] | None = None

    @property
    def waits(self) -> bool:
        """Whether it takes another playbook."""
        return bool(self._pipes) and self._process.poll() is None

    def run(
        self, playbook: Path | str | None, log: IO[str], redact: Redactor, on_event: OnEvent
    ) -> Ended:
        """Run a playbook to its end.

        :param playbook: its file, or its text; None for the first one.
        """
        if isinstance(playbook, str):
            log.write(f"{playbook}\n")
            text = playbook
            playbook = self._pipes[0].with_suffix(".yml")
            playbook.write_text(text, encoding="utf-8")
        log.write(redact(f"$ ansible-playbook {' '.join(self._argv)} {playbook or 'first.yml'}\n"))
        reader = _Reader(log, redact, on_event)
        # If it could not start, its output says why.
        reader.read(self._process, self._events, until=self._has_opened)
        if self._open and playbook:
            # Ansible would read it again to show the place of an error.
            self._pipes.pop(0).unlink()
            with contextlib.suppress(BrokenPipeError), self._open as pipe:
                json.dump([{"ansible.builtin.import_playbook": str(playbook)}], pipe)
            self._open = None
            reader.read(self._process, self._events, until=self._has_opened)
        return Ended(0 if self._open else self._process.wait(), tuple(reader.last))

    def _has_opened(self) -> bool:
        if self._pipes and not self._open:
            with contextlib.suppress(OSError):  # the pipe has no reader yet
                self._open = os.fdopen(os.open(self._pipes[0], os.O_WRONLY | os.O_NONBLOCK), "w")
                self._stack.enter_context(self._open)
        return self._open is not None

    def close(self) -> None:
        """End it."""
        with self._stack, contextlib.suppress(subprocess.TimeoutExpired):
            if self._open:
                # It ends at an empty playbook. A signal meanwhile would cut its clean-up short.
                self._open.close()
                self._process.wait(_PATIENCE_S)


def forks_for(hosts: int) -> int:
    """Return on how many hosts of a run Ansible works at the same time, unless it is told."""
    if hosts > AT_ONCE:
        return _FORKS_OF_WAVES
    return max(_FEWEST_FORKS, min(FORKS, FORKS * FORKS // max(hosts, 1)))


def _argv(call: Call, secrets: Sequence[tuple[str, int]]) -> list[str]:
    argv = ["-i", str(call.inventory)]
    if call.limit:
        argv += ["--limit", call.limit]
    if call.check:
        argv += ["--check", "--diff"]
    if call.user:
        argv += ["--user", call.user]
    # As in b2ct's own logins, -u overrides the inventory. The site's playbooks may name others.
    if call.user and not call.watch:
        users = {"ansible_user": call.user, "ansible_ssh_user": call.user}
        argv += ["--extra-vars", json.dumps(users)]
    for name, descriptor in secrets:
        argv += ["--vault-id", f"{name}@/dev/fd/{descriptor}"]
    if call.become_password:
        # Not /dev/fd/N: Ansible follows the links of this path, and strips blanks from a file.
        argv += ["--become-password-file", "-"]
    if call.verbosity:
        argv.append("-" + "v" * call.verbosity)
    if debug.is_enabled():
        argv += ["--extra-vars", '{"__b2ct_debug_environment": {"B2CT_CALL_LOG": "1"}}']
    return [*argv, *call.extra]


def _environment(events: int, call: Call) -> Mapping[str, str]:
    kept = {
        name: value
        for name, value in os.environ.items()
        # Passwords are passed with --vault-id: Ansible would ask these sources a second time.
        if name not in {"ANSIBLE_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_IDENTITY_LIST"}
    }
    enabled = [kept.get("ANSIBLE_CALLBACKS_ENABLED"), *_CALLBACKS]
    kept |= {
        # It has no terminal to ask at.
        "ANSIBLE_ASK_VAULT_PASS": "false",
        "ANSIBLE_BECOME_ASK_PASS": "false",
        "ANSIBLE_CALLBACKS_ENABLED": ",".join(filter(None, enabled)),
        # A plan shows the arguments of modules, which results lack by default since 2.21.
        "ANSIBLE_INJECT_INVOCATION": "true",
        "ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED": "true",
        "ANSIBLE_NOCOLOR": "1",
        "B2CT_EVENTS_FD": str(events),
        "PYTHONUNBUFFERED": "1",
        WATCH: str(call.inventory.parent) if call.watch else "",
    }
    kept.pop("ANSIBLE_FORCE_COLOR", None)
    kept |= ansible_locale() | _jinja_plugin_paths()
    for setting, variable, value in (
        ("DEFAULT_FORKS", "ANSIBLE_FORKS", str(call.forks)),
        ("DEFAULT_GATHERING", "ANSIBLE_GATHERING", "smart"),
        ("ANSIBLE_PIPELINING", "ANSIBLE_PIPELINING", "true"),
    ):
        if _is_default(setting):
            kept[variable] = value
    if call.names_keys and not call.watch:
        kept["ANSIBLE_SSH_EXTRA_ARGS"] = f"{ssh_setting('ssh_extra_args')} -o IdentitiesOnly=yes"
    if not call.inject_facts and _is_default("INJECT_FACTS_AS_VARS"):
        kept["ANSIBLE_INJECT_FACT_VARS"] = "false"
    if call.mitogen:
        kept |= mitogen.settings()
    return kept


def _jinja_plugin_paths() -> dict[str, str]:
    """Return the configured search paths with b2ct's folder last, so that it overrides nothing."""
    from ansible import constants

    own = str(Path(__file__).with_name("jinja_plugins"))
    return {
        f"ANSIBLE_{kind}_PLUGINS": os.pathsep.join(
            [*constants.config.get_config_value(f"DEFAULT_{kind}_PLUGIN_PATH"), own]
        )
        for kind in ("FILTER", "TEST")
    }


def _is_default(setting: str) -> bool:
    from ansible import constants

    origin: Any = constants.config.get_config_value_and_origin(setting)[1]
    return bool(origin == "default")


@contextlib.contextmanager
def _heeding_ctrl_c() -> Iterator[None]:
    """Let programs that start meanwhile heed SIGINT, with which :func:`_end` begins.

    In the background of a script b2ct ignores it. They would inherit that, but not a handler.
    """
    with contextlib.ExitStack() as stack:
        is_main = threading.current_thread() is threading.main_thread()
        if is_main and signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
            signal.signal(signal.SIGINT, lambda *_: None)
            stack.callback(signal.signal, signal.SIGINT, signal.SIG_IGN)
        yield


@contextlib.contextmanager
def _in_memory(text: bytes) -> Iterator[int]:
    """Return a descriptor of a text in memory, which Ansible reads as a file."""
    with memory_file(text) as file:
        yield file.fileno()


@contextlib.contextmanager
def _in_pipe(text: str) -> Iterator[int]:
    """Return a descriptor from which a short text can be read once."""
    reader, writer = os.pipe()
    with os.fdopen(writer, "w", encoding="utf-8") as pipe:
        pipe.write(text)
    with os.fdopen(reader, "rb"):
        yield reader


class _Reader:
    """Read the events and the output of a playbook at the same time."""

    def __init__(self, log: IO[str], redact: Redactor, on_event: OnEvent) -> None:
        self._log = log
        self._redact = redact
        self._on_event = on_event
        self._last_event_at = time.monotonic()
        self.last: list[str] = []

    def read(
        self, process: subprocess.Popen[bytes], events: int, until: Callable[[], bool]
    ) -> None:
        """Read all that is written before Ansible ends, or before ``until`` becomes true."""
        assert process.stdout is not None
        buffers = {events: b"", process.stdout.fileno(): b""}
        with selectors.DefaultSelector() as selector:
            for descriptor in buffers:
                selector.register(descriptor, selectors.EVENT_READ)
            while selector.get_map():
                ended = until() or process.poll() is not None
                ready = selector.select(0 if ended else 0.05)
                for key, _ in ready:
                    chunk = os.read(key.fd, _CHUNK)
                    *lines, rest = (buffers[key.fd] + chunk).split(b"\n")
                    buffers[key.fd] = rest
                    if not chunk:
                        selector.unregister(key.fd)
                        lines = [rest] if rest else []
                    for line in lines:
                        self._take(line.decode(errors="replace"), is_event=key.fd == events)
                if time.monotonic() - self._last_event_at > _STILL_RUNNING_S:
                    self._report(StillRunning())
                # A process that a task left running may keep the pipes open: do not wait for it.
                if ended and not ready:
                    break
        self._log.flush()

    def _report(self, event: Event) -> None:
        self._last_event_at = time.monotonic()
        self._on_event(event)

    def _take(self, line: str, *, is_event: bool) -> None:
        clear = self._redact(line)
        if is_event:
            event = parse(clear)
            if isinstance(event, Result) and debug.is_enabled():
                event = _logged(event)
            if event is not None:
                self._report(event)
            return
        self._log.write(clear + "\n")
        self._log.flush()
        if clear.startswith(WAITING):
            self._on_event(Waiting(clear))
        if clear.strip():
            self.last = [*self.last[-9:], clear]


def _logged(result: Result) -> Result:
    """Log a task for ``--debug``; return it without the warnings that only report API calls."""
    warnings = [debug.log_oned_calls(result.host, warning) for warning in result.warnings]
    if result.status is not Status.SKIPPED:
        task = f"{result.task.name} ({result.task.module})"
        debug.log("task", result.host, task, result.seconds, result.status)
    return replace(result, warnings=tuple(filter(None, warnings)))


def _end(process: subprocess.Popen[bytes]) -> None:
    """End a playbook: first as Ctrl-C does, so that Ansible cleans up, then by force."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        if process.poll() is not None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(_PATIENCE_S)
