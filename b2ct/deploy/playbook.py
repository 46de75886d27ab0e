"""Run ansible-playbook: report its events as they arrive, and write its output to the log.

Ansible reads passwords from anonymous memory (``/dev/fd/N``) and from a pipe, so they never appear
in a file, the environment or the process list. Vault secrets are redacted from the log.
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
from b2ct.deploy.events import Event, Result, Status, StillRunning, Waiting, parse_event
from b2ct.deploy.on_host import UnfinishedStage
from b2ct.deploy.own_playbooks import WATCH_ENV_VAR
from b2ct.remote.fleet import ssh_setting
from b2ct.remote.hosts import MAX_CONNECTIONS
from b2ct.remote.own_collection import collections_environment
from b2ct.shared.node.programs.transfers import PROGRESS_MARKER
from b2ct.system.process import tied
from b2ct.system.workstation import ansible_locale
from b2ct.text import debug
from b2ct.text.redact import Redactor
from iso_builder.memory_file import memory_file

#: How long a playbook may take to end after Ctrl-C, in seconds.
_EXIT_TIMEOUT_S: Final = 15.0
_CHUNK_BYTES: Final = 1 << 16
#: After this long without an event, a task is really running: skipping one is much faster.
_STILL_RUNNING_S: Final = 2.0
#: Each fork takes 25 to 40 MB. Forks grow with the number of hosts, so larger runs get fewer.
MAX_FORKS: Final = 17
_MIN_FORKS: Final = 6
#: With the variables of 150 hosts, each fork takes up to 70 MB.
_LARGE_SITE_FORKS: Final = 4
#: How many playbooks one Ansible process can run; more than there are stages.
_MAX_PLAYBOOKS: Final = 32
#: With -P, Python does not import another copy of b2ct from the current directory.
_ANSIBLE_ARGV: Final = (sys.executable, "-P", "-m", "b2ct.deploy.start_ansible")
_CALLBACKS: Final = ("b2ct.cloud.events", "b2ct.cloud.catch_up", "b2ct.cloud.preload")

OnEvent = Callable[[Event], None]


@dataclass(frozen=True)
class PlaybookOptions:
    """The ansible-playbook options that are the same for every stage of a run."""

    inventory: Path
    limit: str | None = None
    check: bool = False
    user: str | None = None
    become_password: str | None = field(default=None, repr=False)
    #: Pairs of a vault identity and its password.
    vault: tuple[tuple[str, bytes], ...] = field(default=(), repr=False)
    extra: tuple[str, ...] = ()
    verbosity: int = 0
    forks: int = MAX_FORKS
    #: Report the files that Ansible reads outside the inventory's directory.
    watch: bool = False
    #: Also inject each fact as a variable. Ansible then copies them all for each task and host.
    inject_facts: bool = True
    #: By default Mitogen is used, unless Ansible's settings name a strategy.
    mitogen: bool = field(default_factory=lambda: _has_default_value("DEFAULT_STRATEGY"))
    #: The inventory names an ssh key for every host, so ssh need not offer the agent's keys first.
    names_keys: bool = False


@dataclass(frozen=True)
class PlaybookExit:
    """The exit code of a playbook, and the last lines of its output."""

    code: int
    last_lines: tuple[str, ...]


class AnsibleProcess:
    """A long-lived ansible-playbook process that runs playbooks on demand, until one fails.

    Starting Ansible and Mitogen takes longer than many stages. So the playbook arguments are named
    pipes: Ansible opens each one after finishing the previous playbook, and blocks there until it
    gets the next.

    ``unfinished`` is the work that earlier runs left on each host, whose missed reloads must be
    repeated. ``first`` is the text of a playbook to start at once; ``run(None, …)`` waits for it.
    """

    def __init__(
        self,
        options: PlaybookOptions,
        unfinished: Mapping[str, UnfinishedStage] | None = None,
        first: str = "",
    ) -> None:
        """Create the named pipes for the playbooks, and start ansible-playbook on them."""
        with contextlib.ExitStack() as stack:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="b2ct-")))
            (folder / "unfinished.json").write_text(json.dumps(unfinished))
            self._pipes = [folder / str(index) for index in range(_MAX_PLAYBOOKS)]
            for pipe in self._pipes:
                os.mkfifo(pipe)
            (folder / "first.yml").write_text(first, encoding="utf-8")
            playbook_files = [folder / "first.yml", *self._pipes] if first else self._pipes
            vault_fds = [
                (vault_id, stack.enter_context(memory_file(password)).fileno())
                for vault_id, password in options.vault
            ]
            become_fd = stack.enter_context(_pipe_fd(options.become_password or ""))
            self._events_fd, events_write_fd = os.pipe()
            stack.callback(os.close, self._events_fd)
            self._argv = _build_argv(options, vault_fds)
            try:
                with _sigint_not_ignored():
                    self._process = subprocess.Popen(
                        # If b2ct dies, Ansible gets SIGTERM and shuts its workers down cleanly.
                        tied(
                            [*_ANSIBLE_ARGV, str(folder), *self._argv, *map(str, playbook_files)],
                            signal.SIGTERM,
                        ),
                        bufsize=0,
                        stdin=become_fd,
                        stdout=subprocess.PIPE,
                        stderr=subprocess.STDOUT,
                        env=_build_environment(events_write_fd, options),
                        pass_fds=[events_write_fd, *(fd for _, fd in vault_fds)],
                        start_new_session=True,
                    )
            finally:
                os.close(events_write_fd)
            stack.enter_context(self._process)
            stack.callback(_terminate, self._process)
            self._stack = stack.pop_all()
        self._open_pipe: IO[str] | None = None

    @property
    def accepts_playbooks(self) -> bool:
        """Whether the process is still running and can take another playbook."""
        return bool(self._pipes) and self._process.poll() is None

    def run(
        self, playbook: Path | str | None, log: IO[str], redact: Redactor, on_event: OnEvent
    ) -> PlaybookExit:
        """Run a playbook to its end, and return its exit code and last output.

        ``playbook`` is a file, the text of a playbook, or None to wait for the ``first`` playbook.
        """
        if isinstance(playbook, str):
            log.write(f"{playbook}\n")
            text = playbook
            playbook = self._pipes[0].with_suffix(".yml")
            playbook.write_text(text, encoding="utf-8")
        log.write(redact(f"$ ansible-playbook {' '.join(self._argv)} {playbook or 'first.yml'}\n"))
        reader = _OutputReader(log, redact, on_event)
        # Wait until Ansible is ready. If it could not start, its output gives the reason.
        reader.read(self._process, self._events_fd, until=self._is_ready_for_playbook)
        if self._open_pipe and playbook:
            # Remove the pipe: Ansible would read it again to show the location of an error.
            self._pipes.pop(0).unlink()
            with contextlib.suppress(BrokenPipeError), self._open_pipe as pipe:
                json.dump([{"ansible.builtin.import_playbook": str(playbook)}], pipe)
            self._open_pipe = None
            reader.read(self._process, self._events_fd, until=self._is_ready_for_playbook)
        return PlaybookExit(
            0 if self._open_pipe else self._process.wait(), tuple(reader.last_lines)
        )

    def _is_ready_for_playbook(self) -> bool:
        """Return whether Ansible waits at the next pipe; if so, open that pipe for writing."""
        if self._pipes and not self._open_pipe:
            with contextlib.suppress(OSError):  # the pipe has no reader yet
                self._open_pipe = os.fdopen(
                    os.open(self._pipes[0], os.O_WRONLY | os.O_NONBLOCK), "w"
                )
                self._stack.enter_context(self._open_pipe)
        return self._open_pipe is not None

    def close(self) -> None:
        """End the Ansible process: gracefully if it is idle, otherwise with signals."""
        with self._stack, contextlib.suppress(subprocess.TimeoutExpired):
            if self._open_pipe:
                # Ansible exits on an empty playbook. A signal meanwhile would cut its clean-up
                # short.
                self._open_pipe.close()
                self._process.wait(_EXIT_TIMEOUT_S)


def forks_for(host_count: int) -> int:
    """Return the default number of Ansible forks for a run on this many hosts.

    Each fork needs more memory the more hosts there are. So beyond ``MAX_FORKS`` hosts, the number
    falls in inverse proportion to the host count.
    """
    if host_count > MAX_CONNECTIONS:
        return _LARGE_SITE_FORKS
    return max(_MIN_FORKS, min(MAX_FORKS, MAX_FORKS * MAX_FORKS // max(host_count, 1)))


def _build_argv(options: PlaybookOptions, vault_fds: Sequence[tuple[str, int]]) -> list[str]:
    """Return the arguments of ansible-playbook, without the playbooks.

    ``vault_fds`` pairs each vault ID with the descriptor that holds its password. ``options.watch``
    is set when the site's custom playbooks run.
    """
    argv = ["-i", str(options.inventory)]
    if options.limit:
        argv += ["--limit", options.limit]
    if options.check:
        argv += ["--check", "--diff"]
    if options.user:
        argv += ["--user", options.user]
    # As in b2ct's own logins, -u overrides the inventory. But custom playbooks may set other users.
    if options.user and not options.watch:
        users = {"ansible_user": options.user, "ansible_ssh_user": options.user}
        argv += ["--extra-vars", json.dumps(users)]
    for vault_id, descriptor in vault_fds:
        argv += ["--vault-id", f"{vault_id}@/dev/fd/{descriptor}"]
    if options.become_password:
        # Use stdin, not /dev/fd/N: Ansible resolves that link, and strips blanks from a file's
        # content.
        argv += ["--become-password-file", "-"]
    if options.verbosity:
        argv.append("-" + "v" * options.verbosity)
    if debug.is_enabled():
        argv += ["--extra-vars", '{"__b2ct_debug_environment": {"B2CT_CALL_LOG": "1"}}']
    return [*argv, *options.extra]


def _build_environment(events_fd: int, options: PlaybookOptions) -> Mapping[str, str]:
    """Return the environment for ansible-playbook, which writes events to ``events_fd``.

    b2ct's tuning of forks, fact gathering and pipelining applies only where the user has kept
    Ansible's default. ``options.watch`` is set when the site's custom playbooks run.
    """
    env = {
        name: value
        for name, value in os.environ.items()
        # Passwords are passed with --vault-id; Ansible would query these sources a second time.
        if name not in {"ANSIBLE_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_IDENTITY_LIST"}
    }
    callbacks = [env.get("ANSIBLE_CALLBACKS_ENABLED"), *_CALLBACKS]
    env |= {
        # Ansible has no terminal to prompt at.
        "ANSIBLE_ASK_VAULT_PASS": "false",
        "ANSIBLE_BECOME_ASK_PASS": "false",
        "ANSIBLE_CALLBACKS_ENABLED": ",".join(filter(None, callbacks)),
        # A plan shows module arguments, which results omit by default since ansible-core 2.21.
        "ANSIBLE_INJECT_INVOCATION": "true",
        "ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED": "true",
        "ANSIBLE_NOCOLOR": "1",
        "B2CT_EVENTS_FD": str(events_fd),
        "PYTHONUNBUFFERED": "1",
        WATCH_ENV_VAR: str(options.inventory.parent) if options.watch else "",
    }
    env.pop("ANSIBLE_FORCE_COLOR", None)
    env |= ansible_locale() | _jinja_plugin_paths() | collections_environment()
    for setting, variable, value in (
        ("DEFAULT_FORKS", "ANSIBLE_FORKS", str(options.forks)),
        ("DEFAULT_GATHERING", "ANSIBLE_GATHERING", "smart"),
        ("ANSIBLE_PIPELINING", "ANSIBLE_PIPELINING", "true"),
    ):
        if _has_default_value(setting):
            env[variable] = value
    if options.names_keys and not options.watch:
        env["ANSIBLE_SSH_EXTRA_ARGS"] = f"{ssh_setting('ssh_extra_args')} -o IdentitiesOnly=yes"
    if not options.inject_facts and _has_default_value("INJECT_FACTS_AS_VARS"):
        env["ANSIBLE_INJECT_FACT_VARS"] = "false"
    if options.mitogen:
        env |= mitogen.mitogen_environment()
    return env


def _jinja_plugin_paths() -> dict[str, str]:
    """Return the filter and test plugin paths, with b2ct's last so that it overrides nothing."""
    from ansible import constants

    b2ct_plugins = str(Path(__file__).with_name("jinja_plugins"))
    return {
        f"ANSIBLE_{kind}_PLUGINS": os.pathsep.join(
            [*constants.config.get_config_value(f"DEFAULT_{kind}_PLUGIN_PATH"), b2ct_plugins]
        )
        for kind in ("FILTER", "TEST")
    }


def _has_default_value(setting: str) -> bool:
    """Return whether the user has left an Ansible setting at its default."""
    from ansible import constants

    origin: Any = constants.config.get_config_value_and_origin(setting)[1]
    return bool(origin == "default")


@contextlib.contextmanager
def _sigint_not_ignored() -> Iterator[None]:
    """Make sure that processes started in the block react to SIGINT from :func:`_terminate`.

    As a background job of a script, b2ct ignores SIGINT. Children inherit an ignored signal but not
    a handler, so an empty handler is installed for the duration of the block.
    """
    with contextlib.ExitStack() as stack:
        is_main_thread = threading.current_thread() is threading.main_thread()
        if is_main_thread and signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
            signal.signal(signal.SIGINT, lambda *_: None)
            stack.callback(signal.signal, signal.SIGINT, signal.SIG_IGN)
        yield


@contextlib.contextmanager
def _pipe_fd(text: str) -> Iterator[int]:
    """Yield the descriptor of a pipe from which a short text can be read once."""
    read_fd, write_fd = os.pipe()
    with os.fdopen(write_fd, "w", encoding="utf-8") as pipe:
        pipe.write(text)
    with os.fdopen(read_fd, "rb"):
        yield read_fd


class _OutputReader:
    """Read the events and the output of a playbook at the same time."""

    def __init__(self, log: IO[str], redact: Redactor, on_event: OnEvent) -> None:
        self._log = log
        self._redact = redact
        self._on_event = on_event
        self._last_event_at = time.monotonic()
        self.last_lines: list[str] = []

    def read(
        self, process: subprocess.Popen[bytes], events_fd: int, until: Callable[[], bool]
    ) -> None:
        """Process output and events until Ansible exits, or ``until()`` becomes true."""
        assert process.stdout is not None
        buffers = {events_fd: b"", process.stdout.fileno(): b""}
        with selectors.DefaultSelector() as selector:
            for descriptor in buffers:
                selector.register(descriptor, selectors.EVENT_READ)
            while selector.get_map():
                is_done = until() or process.poll() is not None
                ready = selector.select(0 if is_done else 0.05)
                for key, _ in ready:
                    chunk = os.read(key.fd, _CHUNK_BYTES)
                    *lines, partial_line = (buffers[key.fd] + chunk).split(b"\n")
                    buffers[key.fd] = partial_line
                    if not chunk:
                        selector.unregister(key.fd)
                        lines = [partial_line] if partial_line else []
                    for line in lines:
                        self._handle_line(
                            line.decode(errors="replace"), is_event=key.fd == events_fd
                        )
                if time.monotonic() - self._last_event_at > _STILL_RUNNING_S:
                    self._emit(StillRunning())
                # A process that a task left running may keep the pipes open: do not wait for it.
                if is_done and not ready:
                    break
        self._log.flush()

    def _emit(self, event: Event) -> None:
        self._last_event_at = time.monotonic()
        self._on_event(event)

    def _handle_line(self, line: str, *, is_event: bool) -> None:
        """Redact secrets from a line, then emit it as an event or write it to the log.

        An output line in which a task says what it is waiting for becomes an event too. The last
        ten output lines are kept for error messages.
        """
        redacted = self._redact(line)
        if is_event:
            event = parse_event(redacted)
            if isinstance(event, Result) and debug.is_enabled():
                event = _log_task_for_debug(event)
            if event is not None:
                self._emit(event)
            return
        self._log.write(redacted + "\n")
        self._log.flush()
        if redacted.startswith(PROGRESS_MARKER):
            self._on_event(Waiting(redacted.removeprefix(PROGRESS_MARKER)))
        if redacted.strip():
            self.last_lines = [*self.last_lines[-9:], redacted]


def _log_task_for_debug(result: Result) -> Result:
    """Log a task for ``--debug``; return its result without the warnings that log API calls."""
    warnings = [debug.log_oned_calls(result.host, warning) for warning in result.warnings]
    if result.status is not Status.SKIPPED:
        task = f"{result.task.name} ({result.task.module})"
        debug.log("task", result.host, task, result.seconds, result.status)
    return replace(result, warnings=tuple(filter(None, warnings)))


def _terminate(process: subprocess.Popen[bytes]) -> None:
    """End Ansible: first with SIGINT so that it cleans up, then with SIGTERM and SIGKILL."""
    for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        if process.poll() is not None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal_number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(_EXIT_TIMEOUT_S)
