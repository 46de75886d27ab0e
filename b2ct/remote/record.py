"""The record of a site's unfinished work. docs/reference/unfinished-operations.md has its format.

Every node has a copy, and the one with the highest serial counts. So it survives the loss of any
node, and a node that was down brings no ended work back.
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
from b2ct.node.user_text import printable
from b2ct.remote import old_marks
from b2ct.remote.hosts import RemoteHosts, in_sections, sections

FILE: Final = "/var/lib/b2ct/unfinished.json"
_FORMAT: Final = 1
#: The fact of an entry that stands for the final check of finished work.
CHECKED_NODES: Final = "checked_nodes"
#: For so long, the same command is a rerun of that work. It is less than a daily job's period.
RERUN_HOURS: Final = 12
QUESTION: Final = in_sections({"record": f"cat {FILE} 2>/dev/null", "marks": old_marks.QUESTION})
_WRITE: Final = (
    f"mkdir -p {Path(FILE).parent} && umask 077"
    f" && cat >{FILE}.part && sync {FILE}.part"
    f" && mv {FILE}.part {FILE} && sync {Path(FILE).parent}"
)
#: So many nodes learn of each step, and have so long for it.
_STEP_NODES = 3
_STEP_S = 10.0


@dataclass
class Entry:
    """Work that was begun. ``words`` follow the site in the command that goes on with it.

    ``typed`` is only shown: a consent in it has ended with its run.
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
        """What the admin calls it."""
        return f"{self.command} {self.subject}".strip()

    @property
    def local_since(self) -> str:
        """When it was begun, in this workstation's time zone; empty if that is not known."""
        return self.since and f"{datetime.fromisoformat(self.since).astimezone():%Y-%m-%d %H:%M}"

    @property
    def is_expired_check(self) -> bool:
        """Whether it is a final check of work so old that the same command may mean new work."""
        if CHECKED_NODES not in self.facts:
            return False
        # Another workstation's clock may have been ahead.
        age = abs(datetime.now(UTC) - datetime.fromisoformat(self.since))
        return age > timedelta(hours=RERUN_HOURS)

    def ending(self, folder: object) -> str:
        """Return the command line that ends it."""
        if self.is_expired_check:
            return shlex.join(["b2ct", "give-up", str(folder), *self.name.split()])
        command = "startup" if self.command == "shutdown" else self.command
        return shlex.join(["b2ct", *command.split(), str(folder), *self.words])

    def as_json(self, folder: object) -> dict[str, str]:
        """Return it for programs."""
        told = {key: getattr(self, key) for key in ("name", "typed", "who", "since", "step")}
        return told | {"ends_with": self.ending(folder)}

    def __str__(self) -> str:
        what = f"{self.name} is not finished"
        if self.command == "shutdown" and "stopped" in self.facts:
            what = "the site was shut down"
        begun = self.local_since
        origin = f"begun on {begun} by {self.who}: {self.typed}" if begun else ""
        details = "; last step: ".join(filter(None, (origin, self.step)))
        return printable(f"{what} ({details})" if details else what)


@dataclass
class Record:
    """The record as the nodes of ``hosts`` have it. Only who keeps other work out writes to it.

    ``who`` and ``typed`` describe this run.
    """

    hosts: RemoteHosts
    who: str = ""
    typed: str = ""
    entries: dict[tuple[str, str], Entry] = field(default_factory=dict)
    #: The nodes that have answered, control nodes first. Without one, nothing is known.
    answering: list[str] = field(default_factory=list)
    _serial: int = 0
    _with_old_marks: set[str] = field(default_factory=set)
    _slow: set[str] = field(default_factory=set)

    def read(self, names: Collection[str] | None = None) -> Record:
        """Ask some nodes, or all."""
        site = self.hosts.site
        control = site.with_role(Role.CONTROL)
        asked = self.hosts.connections if names is None else names
        order = sorted(asked, key=lambda name: (name not in control, name))
        answers = self.hosts.run_each(dict.fromkeys(order, QUESTION))
        outputs = {}
        for name, result in answers.items():
            if result.code == 0:
                output = sections(result.text)
                if {"record", "marks"} <= output.keys():
                    outputs[name] = output
        parsed = {
            name: _parse(name, output["record"])
            for name, output in outputs.items()
            if output["record"]
        }
        copies = [copy for copy in parsed.values() if copy]
        if parsed and not copies:
            raise B2ctError(
                f"{min(parsed)}: {FILE} is damaged, and no other node has a copy",
                "make sure that no operation is unfinished, and remove it",
            )
        # Each copy is (serial, entries), and the highest serial wins.
        self._serial, entries = max(copies, key=lambda copy: copy[0], default=(0, []))
        self.answering = list(outputs)
        self._slow = set()
        self._with_old_marks = {name for name, output in outputs.items() if output["marks"]}
        self.entries = {(entry.command, entry.subject): entry for entry in entries}
        self._forget_checks_of_lost_work(outputs.keys() - parsed.keys())
        for name, output in outputs.items():
            for command, subject, facts in old_marks.read(site, name, output["marks"]):
                arguments = [] if command == "startup" else subject.split()
                entry = self.entries.setdefault(
                    (command, subject), Entry(command, subject, arguments)
                )
                if not facts.keys() & entry.facts.keys():  # else the record is newer
                    entry.facts |= facts
        return self

    def _forget_checks_of_lost_work(self, without_copy: set[str]) -> None:
        """A node without the record was reinstalled, and has lost what a final check would test."""
        self.entries = {
            key: entry
            for key, entry in self.entries.items()
            if without_copy.isdisjoint(entry.facts.get(CHECKED_NODES, "").split())
        }

    def write(self, needed: str = "") -> None:
        """Give it to all nodes that have answered.

        :raises B2ctError: none has taken it, or the node ``needed`` has not.
        """
        scripts = {
            name: f"{_WRITE} && {old_marks.REMOVE}" if name in self._with_old_marks else _WRITE
            for name in self.answering
        }
        answers = self.hosts.run_each(scripts, feed=self._next())
        if needed:
            answers = {name: one for name, one in answers.items() if name == needed}
        if all(one.code for one in answers.values()):
            why = [f"{name}: {one.reason}" for name, one in answers.items()] or ["no node answers"]
            raise B2ctError(f"cannot write the record of unfinished operations: {why[0]}")

    def write_step(self) -> None:
        """Give it to a few nodes. The work does not depend on this, so a failure is no error."""
        names = [name for name in self.answering if name not in self._slow][:_STEP_NODES]
        answers = self.hosts.run_each(dict.fromkeys(names, _WRITE), _STEP_S, self._next())
        self._slow |= {name for name, one in answers.items() if one.code}

    def _next(self) -> str:
        # With the time, a record that begins anew outweighs the copy of a node that was down.
        self._serial = max(self._serial + 1, time.time_ns() // 1_000_000)
        work = [asdict(one) for one in self.entries.values()]
        text = json.dumps({"format": _FORMAT, "serial": self._serial, "work": work})
        return text.replace("@", "\\u0040")  # two of them begin a section of an answer


def names_work(site: Site, node: str, answer: str) -> bool:
    """Whether a node's own answer to :data:`QUESTION` has any entry."""
    said = sections(answer)
    _, entries = _parse(node, said["record"]) or (0, [])
    return bool(entries or [*old_marks.read(site, node, said["marks"])])


def _parse(node: str, text: str) -> tuple[int, list[Entry]] | None:
    """Return serial and entries; None for a damaged copy, which the next writing replaces."""
    try:
        data: dict[str, Any] = json.loads(text)
        if data.get("format", 1) == _FORMAT:
            return int(data["serial"]), [Entry(**one) for one in data["work"]]
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
    raise B2ctError(f"{node}: a newer b2ct has written {FILE}", "use that release of b2ct")


@dataclass(frozen=True)
class Job:
    """The entry of one piece of work, which may not be begun yet.

    :param words: see :class:`Entry`; by default those of ``subject``.
    :param known: facts that the entry has from the moment in which it is first written.
    :param node: it must have each fact, because the work goes on with this node alone.
    """

    record: Record = field(compare=False, repr=False)
    command: str
    subject: str = ""
    words: Sequence[str] | None = field(default=None, compare=False)
    known: Mapping[str, str] = field(default_factory=dict, compare=False)
    node: str = field(default="", compare=False)

    @property
    def entry(self) -> Entry | None:
        """What the record has of it."""
        return self.record.entries.get((self.command, self.subject))

    @property
    def is_begun(self) -> bool:
        """Whether it is in the record."""
        return self.entry is not None

    @property
    def facts(self) -> dict[str, str]:
        """What its runs have noted."""
        return dict(self.entry.facts) if self.entry else {}

    def at(self, step: str) -> None:
        """Note a step before it runs. The first one begins the job."""
        is_begun = self.is_begun
        entry = self._begin()
        entry.step = step
        if is_begun:
            self.record.write_step()
        else:
            self.record.write()

    def note(self, **facts: str | None) -> None:
        """Keep facts for later runs, which begins the job; None removes one."""
        entry = self._begin()
        entry.facts = {key: one for key, one in (entry.facts | facts).items() if one is not None}
        self.record.write(self.node)

    def end(self, sequel: Job | None = None, step: str = "") -> None:
        """Take it out of the record. The same writing begins ``sequel``, at ``step``."""
        if self.record.entries.pop((self.command, self.subject), None):
            if sequel:
                self.record.entries.pop((sequel.command, sequel.subject), None)
                sequel._begin().step = step
            self.record.write()

    def _begin(self) -> Entry:
        record = self.record
        now = datetime.now(UTC).isoformat(timespec="seconds")
        new = Entry(self.command, self.subject, self.subject.split(), record.typed, record.who, now)
        entry = record.entries.setdefault((self.command, self.subject), new)
        if self.words is not None:
            entry.words = list(self.words)
        entry.facts |= self.known
        return entry
