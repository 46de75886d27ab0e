"""The record of a site's unfinished operations; see docs/reference/unfinished-operations.md.

Every node has a copy, and the copy with the highest serial wins. So the record survives the loss of
any node, and a node that was down does not bring back finished operations.
"""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.model import Role, Site
from b2ct.remote import old_marks
from b2ct.remote.hosts import RemoteHosts, in_sections, parse_sections
from b2ct.shared.node.user_text import printable

FILE: Final = "/var/lib/b2ct/unfinished.json"
_FORMAT: Final = 1
#: The fact that marks an entry as the final check of an otherwise finished operation.
CHECKED_NODES: Final = "checked_nodes"
#: Within this time, the same command counts as a rerun. It is less than a daily job's period.
RERUN_HOURS: Final = 12
READ_RECORD_COMMAND: Final = in_sections(
    {"record": f"cat {FILE} 2>/dev/null", "marks": old_marks.READ_MARKS_COMMAND}
)
_WRITE_COMMAND: Final = (
    f"mkdir -p {Path(FILE).parent} && umask 077"
    f" && cat >{FILE}.part && sync {FILE}.part"
    f" && mv {FILE}.part {FILE} && sync {Path(FILE).parent}"
)
#: Each step is written to only this many nodes, with this timeout.
_STEP_NODE_COUNT = 3
_STEP_TIMEOUT_S = 10.0


@dataclass
class Entry:
    """An unfinished operation: a b2ct ``command``, and the ``subject`` (such as a node) it acts on.

    ``words`` are the arguments after the site in the command that resumes it. ``step`` is the last
    step begun, and ``facts`` is the state saved for later runs.

    ``typed`` is the original command line. It is only displayed, because a consent option in it
    applied to that run alone.
    """

    command: str
    subject: str = ""
    words: list[str] = field(default_factory=list)
    typed: str = ""
    who: str = ""
    since: str = ""
    step: str = ""
    facts: dict[str, str] = field(default_factory=dict)

    @property
    def name(self) -> str:
        """The operation's name as shown to the admin: its command and subject."""
        return f"{self.command} {self.subject}".strip()

    @property
    def local_since(self) -> str:
        """The start time in the workstation's time zone; empty if it is not known."""
        return self.since and f"{datetime.fromisoformat(self.since).astimezone():%Y-%m-%d %H:%M}"

    @property
    def is_expired_check(self) -> bool:
        """Whether this entry is a pending final check that is older than ``RERUN_HOURS``.

        Such an entry remains when an operation has finished but its final check has failed. Once it
        is this old, repeating the command may mean a new operation, not just a new check.
        """
        if CHECKED_NODES not in self.facts:
            return False
        # Another workstation's clock may have been ahead.
        age = abs(datetime.now(UTC) - datetime.fromisoformat(self.since))
        return age > timedelta(hours=RERUN_HOURS)

    def finishing_command(self, folder: object) -> str:
        """Return the b2ct command line that finishes this operation for the site in ``folder``.

        A shutdown is finished by ``startup``. An entry for a failed final check that is too old to
        repeat is ended by ``give-up``.
        """
        if self.is_expired_check:
            return shlex.join(["b2ct", "give-up", str(folder), *self.name.split()])
        command = "startup" if self.command == "shutdown" else self.command
        return shlex.join(["b2ct", *command.split(), str(folder), *self.words])

    def as_json(self, folder: object) -> dict[str, str]:
        """Return the entry for ``--json``, with the command that finishes it."""
        fields = {key: getattr(self, key) for key in ("name", "typed", "who", "since", "step")}
        return fields | {"ends_with": self.finishing_command(folder)}

    def __str__(self) -> str:
        summary = f"{self.name} is not finished"
        if self.command == "shutdown" and "stopped" in self.facts:
            summary = "the site was shut down"
        started_at = self.local_since
        origin = f"begun on {started_at} by {self.who}: {self.typed}" if started_at else ""
        details = "; last step: ".join(filter(None, (origin, self.step)))
        return printable(f"{summary} ({details})" if details else summary)


@dataclass
class Record:
    """The record of a site's unfinished operations, of which each node has a copy.

    ``entries`` is keyed by (command, subject). Only a run that locks out other operations writes to
    the record. ``who`` and ``command_line`` describe this run.
    """

    hosts: RemoteHosts
    who: str = ""
    command_line: str = ""
    entries: dict[tuple[str, str], Entry] = field(default_factory=dict)
    #: The nodes that answered, control nodes first. If there are none, the record is unknown.
    answering: list[str] = field(default_factory=list)
    _serial: int = 0
    _with_old_marks: set[str] = field(default_factory=set)
    _slow_nodes: set[str] = field(default_factory=set)

    def read(self, names: Collection[str] | None = None) -> Record:
        """Load the newest copy of the record from the named nodes, or from all, and return self.

        Operations that the nodes' marker files indicate (see ``old_marks``) are added as entries.
        Nodes that do not answer are ignored.

        :raises B2ctError: all copies are damaged, or a newer b2ct has written one.
        """
        site = self.hosts.site
        control_nodes = site.with_role(Role.CONTROL)
        node_names = self.hosts.connections if names is None else names
        sorted_names = sorted(node_names, key=lambda name: (name not in control_nodes, name))
        results = self.hosts.run_each(dict.fromkeys(sorted_names, READ_RECORD_COMMAND))
        outputs = {}
        for name, result in results.items():
            if result.code == 0:
                output = parse_sections(result.text)
                if {"record", "marks"} <= output.keys():
                    outputs[name] = output
        copies_by_node = {
            name: _parse_record(name, output["record"])
            for name, output in outputs.items()
            if output["record"]
        }
        valid_copies = [copy for copy in copies_by_node.values() if copy]
        if copies_by_node and not valid_copies:
            raise B2ctError(
                f"{min(copies_by_node)}: {FILE} is damaged, and no other node has a copy",
                "make sure that no operation is unfinished, and remove it",
            )
        # Each copy is (serial, entries), and the highest serial wins.
        self._serial, entries = max(valid_copies, key=lambda copy: copy[0], default=(0, []))
        self.answering = list(outputs)
        self._slow_nodes = set()
        self._with_old_marks = {name for name, output in outputs.items() if output["marks"]}
        self.entries = {(entry.command, entry.subject): entry for entry in entries}
        self._drop_obsolete_checks(outputs.keys() - copies_by_node.keys())
        for name, output in outputs.items():
            for command, subject, facts in old_marks.parse_marks(site, name, output["marks"]):
                arguments = [] if command == "startup" else subject.split()
                entry = self.entries.setdefault(
                    (command, subject), Entry(command, subject, arguments)
                )
                # otherwise the record is newer than the marker
                if not facts.keys() & entry.facts.keys():
                    entry.facts |= facts
        return self

    def _drop_obsolete_checks(self, reinstalled_nodes: set[str]) -> None:
        """Drop the entries for pending final checks that cover a reinstalled node.

        A node that answers but has no copy of the record was reinstalled, and has lost what the
        check would test.
        """
        self.entries = {
            key: entry
            for key, entry in self.entries.items()
            if reinstalled_nodes.isdisjoint(entry.facts.get(CHECKED_NODES, "").split())
        }

    def write(self, needed: str = "") -> None:
        """Write the record to all nodes that answered when it was read.

        Marker files of earlier releases are removed, because the record now has their content.

        :raises B2ctError: the write failed on all nodes, or on the node ``needed``.
        """
        scripts = {
            name: f"{_WRITE_COMMAND} && {old_marks.REMOVE_MARKS_COMMAND}"
            if name in self._with_old_marks
            else _WRITE_COMMAND
            for name in self.answering
        }
        results = self.hosts.run_each(scripts, feed=self._serialise_next())
        if needed:
            results = {name: result for name, result in results.items() if name == needed}
        if all(result.code for result in results.values()):
            reasons = [f"{name}: {result.reason}" for name, result in results.items()] or [
                "no node answers"
            ]
            raise B2ctError(f"cannot write the record of unfinished operations: {reasons[0]}")

    def write_step(self) -> None:
        """Write the record to only a few nodes, to note an operation's current step quickly.

        No operation depends on this, so a failure is no error. A node that fails is skipped for
        later steps.
        """
        names = [name for name in self.answering if name not in self._slow_nodes][:_STEP_NODE_COUNT]
        results = self.hosts.run_each(
            dict.fromkeys(names, _WRITE_COMMAND), _STEP_TIMEOUT_S, self._serialise_next()
        )
        self._slow_nodes |= {name for name, result in results.items() if result.code}

    def _serialise_next(self) -> str:
        """Advance the serial, and return the record as JSON."""
        # A time-based serial lets a restarted record win over the copy on a node that was down.
        self._serial = max(self._serial + 1, time.time_ns() // 1_000_000)
        entries = [asdict(entry) for entry in self.entries.values()]
        text = json.dumps({"format": _FORMAT, "serial": self._serial, "work": entries})
        return text.replace("@", "\\u0040")  # "@@" would start a section in the output of a read


def has_unfinished_entry(site: Site, node: str, output: str) -> bool:
    """Return whether a node's output of :data:`READ_RECORD_COMMAND` has an unfinished operation."""
    output_sections = parse_sections(output)
    _, entries = _parse_record(node, output_sections["record"]) or (0, [])
    return bool(entries or [*old_marks.parse_marks(site, node, output_sections["marks"])])


def _parse_record(node: str, text: str) -> tuple[int, list[Entry]] | None:
    """Parse a node's copy of the record into ``(serial, entries)``.

    A damaged copy gives None instead of an error, because the next write replaces it.

    :raises B2ctError: a newer b2ct has written the copy.
    """
    try:
        data: dict[str, Any] = json.loads(text)
        if data.get("format", 1) == _FORMAT:
            return int(data["serial"]), [Entry(**fields) for fields in data["work"]]
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
    raise B2ctError(f"{node}: a newer b2ct has written {FILE}", "use that release of b2ct")


@dataclass(frozen=True)
class Job:
    """A handle on one operation's entry in the record of unfinished operations.

    The entry may not exist yet. It is identified by the b2ct ``command`` and its ``subject``, such
    as a node. Its facts are the key-value state that is saved for later runs.

    :param arguments: those of the command that resumes it, by default ``subject`` split at spaces.

    :param known: facts that the entry has from its first write.

    :param node: a node that must receive every fact, because the operation continues on it alone.
    """

    record: Record = field(compare=False, repr=False)
    command: str
    subject: str = ""
    arguments: Sequence[str] | None = field(default=None, compare=False)
    known: Mapping[str, str] = field(default_factory=dict, compare=False)
    node: str = field(default="", compare=False)

    @property
    def entry(self) -> Entry | None:
        """The job's entry in the record; None if it has not started."""
        return self.record.entries.get((self.command, self.subject))

    @property
    def is_started(self) -> bool:
        """Whether the record has an entry for the job."""
        return self.entry is not None

    @property
    def facts(self) -> dict[str, str]:
        """The facts that this run and earlier runs have stored for the job."""
        return dict(self.entry.facts) if self.entry else {}

    def at(self, step: str) -> None:
        """Record that the operation is about to run ``step``.

        The first step creates the job's entry, and is written to all nodes. Later steps go to only
        a few.
        """
        was_started = self.is_started
        entry = self._ensure_entry()
        entry.step = step
        if was_started:
            self.record.write_step()
        else:
            self.record.write()

    def note(self, **facts: str | None) -> None:
        """Save key-value state in the job's entry for later runs, creating the entry if needed.

        A value of None deletes its key.
        """
        entry = self._ensure_entry()
        entry.facts = {
            key: value for key, value in (entry.facts | facts).items() if value is not None
        }
        self.record.write(self.node)

    def end(self, sequel: Job | None = None, step: str = "") -> None:
        """Remove the finished job from the record, if it was started.

        A follow-up job, ``sequel``, is started at ``step`` in the same write, so an interruption
        cannot lose it.
        """
        if self.record.entries.pop((self.command, self.subject), None):
            if sequel:
                self.record.entries.pop((sequel.command, sequel.subject), None)
                sequel._ensure_entry().step = step
            self.record.write()

    def _ensure_entry(self) -> Entry:
        """Return the job's entry, created if needed, with the job's arguments and known facts."""
        record = self.record
        now = datetime.now(UTC).isoformat(timespec="seconds")
        new_entry = Entry(
            self.command, self.subject, self.subject.split(), record.command_line, record.who, now
        )
        entry = record.entries.setdefault((self.command, self.subject), new_entry)
        if self.arguments is not None:
            entry.words = list(self.arguments)
        entry.facts |= self.known
        return entry
