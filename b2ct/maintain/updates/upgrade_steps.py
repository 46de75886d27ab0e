"""The steps of an upgrade of OpenNebula, and the way back.

How far it has got is in the facts of its job. From before the dump until the new oned runs, the
zone refuses changes: so a roll-back loses nobody's work.
"""

from __future__ import annotations

import contextlib
import json
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from typing import Final

from b2ct.check.report import short_list
from b2ct.clusters import switch
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.derived.pair import vip_query_command
from b2ct.errors import B2ctError
from b2ct.maintain.services import start_opennebula, stop_opennebula
from b2ct.maintain.site import RunningSite, cause, step_of, until_none
from b2ct.maintain.switching.power_vms import is_closed
from b2ct.model import Role
from b2ct.model.opennebula.lines import line_of
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote.hosts import CommandResult
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import Job
from b2ct.text.console import human_count, say

#: The time limit of a step. The migration of a large database takes hours.
LONG_S: Final = 6 * 3600.0
#: A migration outlives the connection, so the role's upgrade.sh notes its state here: the file
#: `migrating`, and then `migrated` with the number of errors that fsck finds.
_MIGRATION: Final = "/var/lib/b2ct/upgrade"
#: Prints nothing on a node that was installed again since the upgrade began.
ASK_MIGRATION: Final = f"ls -a {_MIGRATION} 2>/dev/null; true"
_LOG: Final = "/var/log/b2ct-upgrade.log"
#: The exit code of a migration that finds the remains of a killed one.
_KILLED: Final = 75
#: Arguments of one.host.status.
_ENABLED = 0
_DISABLED = 1


class Fact(StrEnum):
    """The facts in their order. installed.sh of the role opennebula_repository reads two."""

    PLAN = "plan"
    HOSTS = "hosts"  #: the IDs of those that were enabled
    STOPPED = "stopped"
    DUMP = "dump"  #: its file
    READY = "ready"  #: packages, configuration and database fit together
    OPENED = "opened"  #: users may have changed something, so there is no way back
    SERVING = HARMLESS  #: other commands may work on the site again
    BACK = "back"  #: it is being undone


@dataclass(frozen=True)
class Plan:
    """An upgrade of ``nodes`` from the version ``old``; ``front`` was the active control node."""

    old: str
    line: str
    front: str
    nodes: list[str]

    @classmethod
    def of(cls, text: str) -> Plan:
        """Read it from its fact."""
        return cls(**json.loads(text))


class _LostError(B2ctError):
    """The connection has broken, and the step may go on without it."""


@dataclass(frozen=True)
class Upgrade:
    """Each step can be repeated. Nodes are ``present`` with OpenNebula, ``silent``, or new."""

    running: RunningSite
    plan: Plan
    facts: dict[str, str]
    present: frozenset[str]
    silent: frozenset[str]
    limit_s: float
    notes: list[str]

    @property
    def nodes(self) -> list[str]:
        """The nodes that get new packages."""
        known = self.running.site.nodes.keys() - self.silent
        return [name for name in self.plan.nodes if name in known]

    @property
    def control(self) -> list[str]:
        """The control nodes among them."""
        return [name for name in self.nodes if name in self.running.site.with_role(Role.CONTROL)]

    @property
    def hypervisors(self) -> list[str]:
        """The hypervisors among them."""
        return [name for name in self.nodes if name in self.running.site.with_role(Role.HYPERVISOR)]

    @property
    def _job(self) -> Job:
        return replace(self.running.job("upgrade"), node=self.plan.front)

    def check_database(self) -> list[str]:
        """Only the old fsck can read the old database."""
        name, script = self._database("tables")
        tables = self.running.run(name, "check the database", script).split()
        if left := [table for table in tables if table.startswith("old_")]:
            return [f"a killed migration has left {short_list(left)}; restore a dump from before"]
        script = _frontend("check")
        self._note_errors(self.running.run(self.plan.front, "check the database", script, LONG_S))
        return []

    def keep(self) -> None:
        """Get all that a roll-back needs, except for the dump."""
        whole = f"{_packages('keep', 'files')} && {_frontend('keep')}"
        scripts = dict.fromkeys(self.nodes, _packages("keep")) | dict.fromkeys(self.control, whole)
        self._as_units("keep the old release", scripts)
        # The entry may be that of an earlier upgrade, of which only the deployment was left.
        self._job.note(**dict.fromkeys(Fact))
        self._on_front(f"rm -rf {_MIGRATION} && mkdir -p {_MIGRATION} && sync -f {_MIGRATION}")
        self._note(Fact.PLAN, json.dumps(asdict(self.plan)))

    def fetch(self) -> list[str]:
        """Change the repository, and download."""
        if missed := sorted(self.silent.intersection(self.plan.nodes)):
            self._job.note(missed=" ".join(missed))
        return self._fetch(self.nodes)

    def _fetch(self, names: list[str]) -> list[str]:
        if failed := self.play("upgrade_repository", names):
            return failed
        self._as_units("download the packages", self._new_packages("fetch", names))
        return []

    def close(self) -> None:
        """Let nothing new begin, and wait for what has begun."""
        with self.running.oned() as oned:
            hosts = read_hosts(oned).values()
            used = [one.number for one in hosts if one.state not in {"disabled", "offline"}]
            if Fact.HOSTS not in self.facts:
                self._note(Fact.HOSTS, " ".join(map(str, used)))
            for number in used:
                oned.call("one.host.status", number, _DISABLED)
            oned.call("one.zone.enable", 0, False)
        self.running.wait_for_transfers(self.control, self.limit_s)

    def stop(self) -> None:
        """Stop OpenNebula on all control nodes."""
        self._note(Fact.STOPPED)
        stop_opennebula(self.running)

    def dump(self) -> None:
        """Dump the database, which no migration has touched yet."""
        name, script = self._database("dump")
        self._note(Fact.DUMP, self.running.run(name, "dump the database", script, LONG_S))
        say(f"  {name}: {self.facts[Fact.DUMP]}")

    def install(self) -> None:
        """Install the packages on all control nodes."""
        self._as_units("install the packages", self._new_packages("install", self.control))

    def configure(self) -> None:
        """Run onecfg, if the line has its migrators."""
        if line_of(self.plan.line).migration_packages:
            scripts = dict.fromkeys(self.control, _frontend("configure"))
            self._as_units("migrate the configuration", scripts)

    def migrate(self) -> None:
        """Migrate once, for all control nodes; after a killed migration, from the dump."""
        front = self.plan.front
        answer = self.running.hosts.run(front, _as_unit(_frontend("migrate")), timeout_s=LONG_S)
        if answer.code == _KILLED:
            say("  The migration before was killed. Loading the dump, to begin again.")
            self._load_dump()
            answer = self.running.hosts.run(front, _as_unit(_frontend("migrate")), timeout_s=LONG_S)
        _raise_failures("migrate the database", {front: answer})
        self._note_errors(self.running.run(front, "be asked", f"cat {_MIGRATION}/migrated"))

    def apply_settings(self) -> list[str]:
        """Close what onecfg has opened, before anything listens."""
        if not (failed := self.play("upgrade_settings", self.control)):
            self._refuse_moved_services()
            self._note(Fact.READY)
        return failed

    def start(self) -> None:
        """Start the new OpenNebula."""
        start_opennebula(self.running)

    def open(self) -> None:
        """Let users change things."""
        self._note(Fact.OPENED)
        self._enable_zone()

    def upgrade_hypervisors(self) -> list[str]:
        """Install the packages, on all at the same time."""
        # These were unreachable during the download, and may still have the old repository.
        missed = self._job.facts.get("missed", "").split()
        late = [name for name in self.hypervisors if name in missed]
        if late and (failed := self._fetch(late)):
            return failed
        restart = step_of("opennebula_node", "upgrade.sh")
        scripts = self._new_packages("install", self.hypervisors)
        self._as_units("upgrade", {name: f"{one} && {restart}" for name, one in scripts.items()})
        return []

    def copy_drivers(self) -> None:
        """Copy the drivers; OpenNebula skips offline hosts without a word."""
        with self.running.oned() as oned:
            hosts = [one for one in read_hosts(oned).values() if one.name not in self.silent]
        hosts = [one for one in hosts if one.element.findtext("VM_MAD") != "dummy"]
        self.notes.extend(
            f"{one.name} is offline; when you enable it, run: onehost sync {one.name} --force"
            for one in hosts
            if one.state == "offline"
        )
        if numbers := sorted(one.number for one in hosts if one.state != "offline"):
            script = _frontend("drivers", ",".join(map(str, numbers)))
            self.running.run(oned.name, "copy the drivers", script, LONG_S)

    def serve(self) -> None:
        """Enable the hosts, except for those that have missed the upgrade."""
        self._enable_hosts(self.silent)
        self._note(Fact.SERVING)

    def deploy(self) -> list[str]:
        """Run the roles. They also copy new accounts to the standby node."""
        site = self.running.site
        other_units = site.ha and line_of(self.plan.old).units != site.opennebula.line.units
        stages = ["ha", "opennebula"] if other_units else ["opennebula"]
        every = self.running.known({*self.present, *site.ha_nodes})
        return self.running.deploy(stages, every, full=True)

    def check(self) -> list[str]:
        """Check the nodes; OpenNebula needs some time to monitor its hosts."""
        names = self.running.known({*self.nodes, self.plan.front})
        return until_none(lambda: self.running.check(names), self.limit_s)

    def or_go_back(self, do: Callable[[], Iterable[str] | None]) -> list[str]:
        """Do a step; if it fails, undo the upgrade, and return the problems."""
        try:
            problems = list(do() or ())
        except _LostError:
            raise
        except B2ctError as error:
            problems = ["; ".join(filter(None, (error.message, error.hint)))]
        # After a failover, a step has missed the replicated volumes, and so would a roll-back.
        self._refuse_moved_services()
        if not problems:
            return []
        say(f"  {problems[0]}\n  Going back to OpenNebula {self.plan.old}.")
        try:
            self.go_back()
        except B2ctError as error:
            return [*problems, f"the roll-back is not finished: {error.message}"]
        rollback_note = self.notes.pop()
        return [*problems, rollback_note]

    def go_back(self) -> None:
        """Put back repositories, packages, configuration, database and hosts."""
        if self.was_opened():
            self._note(Fact.OPENED)
            raise B2ctError("somebody has enabled the zone, so users' work would be lost")
        if Fact.BACK not in self.facts:
            self._job.note(**{Fact.READY: None, Fact.BACK: "yes"})
            self.facts.pop(Fact.READY, None)
            self.facts[Fact.BACK] = "yes"
        self._as_units("restore", dict.fromkeys(self.nodes, _packages("old-repository")))
        if Fact.STOPPED in self.facts:
            if Fact.READY not in self.facts:
                stop_opennebula(self.running)
                old = f"{_packages('old-packages')} && {_frontend('old-configuration')}"
                self._as_units("restore the old release", dict.fromkeys(self.control, old))
                self._refuse_moved_services()
                if self.has_migrated():
                    self._load_dump()
                self._note(Fact.READY)
            start_opennebula(self.running, line_of(self.plan.old))
        self._enable_zone()
        self._enable_hosts(frozenset())
        self._job.end()
        self.notes.append(f"the upgrade is undone: OpenNebula {self.plan.old} runs as before")

    def has_migrated(self) -> bool:
        """Whether this upgrade has begun to migrate the database."""
        return Fact.DUMP in self.facts and "migrating" in self._on_front(ASK_MIGRATION).split()

    def was_opened(self) -> bool:
        """Whether the new oned runs, and somebody has let it accept changes."""
        if Fact.READY in self.facts and Fact.BACK not in self.facts:
            with contextlib.suppress(B2ctError), self.running.oned() as oned:
                return not is_closed(oned)
        return False

    def is_on_its_node(self) -> bool:
        """Whether the control node is active on which the upgrade began."""
        return self.running.frontend().name == self.plan.front

    def _refuse_moved_services(self) -> None:
        front = self.plan.front
        vip = self.running.targets[front].variables["opennebula_frontend_failover_address"]
        if vip and not self.running.run(front, "be asked", vip_query_command(vip)):
            raise B2ctError(
                f"the services of the HA pair have left {front}",
                "when b2ct ha status shows an active node, run the command again",
            )

    def move_back(self) -> list[str]:
        """Make that node the active one."""
        nodes = self.running.seen_as(PairNodes)
        front = self.plan.front
        active = self.running.frontend().name
        self.running.wait_for_transfers([active], self.limit_s)
        switch.hand_over(nodes, active, front)

        def away() -> list[str]:
            with contextlib.suppress(B2ctError):
                if self.is_on_its_node():
                    name, script = self._database("tables")
                    self.running.run(name, "read the database", script)
                    return []
            return [f"address and database are not on {front}"]

        return until_none(away, switch.SWITCH_TIMEOUT_S)

    def play(self, tag: str, names: list[str]) -> list[str]:
        """Run a part of the playbook ``upgrade``, and return the failures."""
        return self.running.play("upgrade", names, "--tags", tag)

    def _note_errors(self, count: str) -> None:
        if count != "0":
            where = f"/var/log/one/onedb-fsck.log on {self.plan.front}"
            note = f"onedb fsck finds {human_count(int(count), 'error')}; see {where}"
            if note not in self.notes:
                self.notes.append(note)

    def _new_packages(self, verb: str, names: list[str]) -> dict[str, str]:
        line = line_of(self.plan.line)
        scripts = {}
        for name in names:
            front = (*line.frontend_packages, *line.migration_packages)
            needed = front if name in self.control else line.node_packages
            scripts[name] = _packages(verb, self.plan.line, *needed)
        return scripts

    def _database(self, verb: str, *words: str) -> tuple[str, str]:
        """Return the node that has the database, and the command for a step there."""
        front = self.plan.front
        servers = self.running.site.database_nodes
        variables = self.running.targets[front].variables
        if variables["opennebula_frontend_db_backend"] == "sqlite":
            return front, step_of("opennebula_frontend", "upgrade-sqlite.sh", verb, *words)
        words = words or (variables["opennebula_frontend_db_name"],)
        name = front if front in servers else servers[0]
        return name, step_of("mariadb", "upgrade.sh", verb, *words)

    def _load_dump(self) -> None:
        self._on_front(f"rm -f {_MIGRATION}/migrated && sync {_MIGRATION}")
        name, script = self._database("load", self.facts[Fact.DUMP])
        self._as_units("load the dump", {name: script})
        self._on_front(f"rm -f {_MIGRATION}/migrating && sync {_MIGRATION}")
        self.notes.append(f"the replaced database stays on {name}, with before-restore in its name")

    def _enable_zone(self) -> None:
        if Fact.HOSTS in self.facts:
            with self.running.oned() as oned:
                oned.call("one.zone.enable", 0, True)

    def _enable_hosts(self, without: frozenset[str]) -> None:
        before = self.facts.get(Fact.HOSTS, "").split()
        with self.running.oned() as oned:
            for one in read_hosts(oned).values():
                if str(one.number) not in before or one.state != "disabled" or one.drained:
                    continue
                if one.name in without:
                    self.notes.append(f"{one.name} stays disabled; enable it after its upgrade")
                else:
                    oned.call("one.host.status", one.number, _ENABLED)

    def _as_units(self, what: str, scripts: Mapping[str, str]) -> None:
        units = {name: _as_unit(script) for name, script in scripts.items()}
        _raise_failures(what, self.running.hosts.run_each(units, LONG_S))

    def _on_front(self, script: str) -> str:
        return self.running.run(self.plan.front, "keep the state of the migration", script)

    def _note(self, fact: Fact, text: str = "yes") -> None:
        self._job.note(**{fact: text})
        self.facts[fact] = text


def _packages(*words: str) -> str:
    return step_of("opennebula_repository", "packages.sh", *words)


def _frontend(*words: str) -> str:
    return step_of("opennebula_frontend", "upgrade.sh", *words)


def _as_unit(script: str) -> str:
    """As a unit a script goes on if the connection breaks, and the next one waits for it."""
    logged = f"(umask 077 && date +=%c >>{_LOG}) && exec >>{_LOG} 2>&1 && {script}"
    unit = shlex.join(["flock", "/run/b2ct-upgrade", "sh", "-c", logged]).replace("$", "$$")
    failed = f"{{ code=$?; tail -n 200 {_LOG} | tac | sed '/^=/,$d' | tac; exit $code; }}"
    return f"systemd-run --quiet --wait --collect {unit} || {failed}"


def _raise_failures(what: str, answers: Mapping[str, CommandResult]) -> None:
    failed = {name: one for name, one in answers.items() if one.code != 0}
    said = [f"{name}: cannot {what}: {cause(one.reason)}" for name, one in failed.items()]
    if any(one.error for one in failed.values()):
        raise _LostError("; ".join(said), "the step may still run there")
    if failed:
        raise B2ctError("; ".join(said), f"see {_LOG} there")
