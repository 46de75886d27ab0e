"""Keep one Ansible process for the playbooks of a run: start it early, and probe Mitogen."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Final

from b2ct.deploy.mitogen import probe_playbook
from b2ct.deploy.on_host import UnfinishedStage
from b2ct.deploy.playbook import AnsibleProcess, OnEvent, PlaybookExit, PlaybookOptions
from b2ct.deploy.stage_run import StageRun
from b2ct.deploy.view import View
from b2ct.text.console import say
from b2ct.text.redact import Redactor

#: Ansible's exit code after Ctrl-C.
_EXIT_INTERRUPTED: Final = 99
#: On up to this many hosts, Mitogen is probed while the checks run; more would use too much memory.
_MAX_EARLY_PROBE_HOSTS: Final = 5


@dataclass
class AnsibleController:
    """Runs playbooks with one set of options, and starts a new process only if it must."""

    options: PlaybookOptions
    log: IO[str]
    redact: Redactor
    view: View
    #: Splits the plays of a large site into waves of hosts.
    waves: Callable[[Path | str], Path | str] = lambda plays: plays
    _process: AnsibleProcess | None = None
    #: The hosts on which to probe Mitogen before the first stage, and all hosts probed so far.
    _early_probe_hosts: frozenset[str] = frozenset()
    _probed_hosts: frozenset[str] = frozenset()
    #: Whether that early probe is already running, in parallel with the checks.
    _early_probe_started: bool = False

    def start(self, probe_hosts: Collection[str] = ()) -> None:
        """Start Ansible while b2ct still queries the hosts, and schedule the probe of Mitogen.

        If the ``probe_hosts`` are few, and Ansible is not running yet, the probe starts at once.
        """
        self._early_probe_hosts = frozenset(probe_hosts if self.options.mitogen else ())
        if not self._process:
            self._early_probe_started = 0 < len(self._early_probe_hosts) <= _MAX_EARLY_PROBE_HOSTS
            first = probe_playbook(probe_hosts) if self._early_probe_started else ""
            self._process = AnsibleProcess(self.options, first=first)

    def close(self) -> None:
        """End Ansible."""
        if self._process:
            self._process.close()
        self._process = None

    def finish_early_probe(self) -> None:
        """Wait for the probe that :meth:`start` has scheduled, if that has not been done yet."""
        hosts, self._early_probe_hosts = self._early_probe_hosts, frozenset()
        self.probe_mitogen(hosts, already_started=self._early_probe_started)

    def probe_mitogen(self, hosts: frozenset[str], *, already_started: bool = False) -> None:
        """Test Mitogen on the hosts not yet probed; if it fails on any, use plain ssh from now."""
        new_hosts = hosts - self._probed_hosts
        if not (new_hosts and self.options.mitogen):
            return
        self._probed_hosts |= new_hosts
        probe = StageRun("")
        result = self.run(
            None if already_started else self.waves(probe_playbook(new_hosts)), probe.add
        )
        if result.code:
            reasons = [f"{failure.host}: {failure.message}" for failure in probe.failed]
            reasons += [line for line in result.last_lines if "ERROR" in line]
            self.view.close()  # the next redraw would erase the note
            reason = reasons[0] if reasons else "the log says why"
            say(f"note: plain ssh is used, because Mitogen fails: {reason}")
            self.options = replace(self.options, mitogen=False)

    def mitogen_works_on(self, hosts: frozenset[str]) -> bool:
        """Return whether Mitogen is in use, and has passed the probe on all these hosts."""
        return self.options.mitogen and hosts <= self._probed_hosts

    def run(self, plays: Path | str | None, on_event: OnEvent) -> PlaybookExit:
        """Run a playbook, starting Ansible if needed; raise KeyboardInterrupt after Ctrl-C."""
        process = self._process = self._process or AnsibleProcess(self.options)
        result = process.run(plays, self.log, self.redact, on_event)
        if not process.accepts_playbooks:
            self.close()
        if result.code == _EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        return result

    def run_apart(
        self,
        plays: Path | str,
        on_event: OnEvent,
        options: PlaybookOptions,
        unfinished: Mapping[str, UnfinishedStage],
    ) -> PlaybookExit:
        """Run a playbook in a process of its own, which catches up on ``unfinished`` work."""
        self.close()
        self._process = AnsibleProcess(options, unfinished)
        result = self.run(plays, on_event)
        self.close()
        return result
