"""The steps of an OpenNebula upgrade, and its rollback.

The job's facts record the progress. From before the dump until the new oned runs, the zone refuses
changes, so a rollback loses nobody's work.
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
from b2ct.maintain.site import RunningSite, failure_summary, role_script_command, wait_until_ok
from b2ct.maintain.switching.power_vms import is_zone_disabled
from b2ct.model import Role
from b2ct.model.opennebula.lines import line_of
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote.hosts import CommandResult
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import Job
from b2ct.text.console import human_count, say

#: The time limit of a step. The migration of a large database takes hours.
STEP_TIMEOUT_S: Final = 6 * 3600.0
#: A migration outlives the connection, so the role's upgrade.sh notes its state here: the file
#: `migrating`, and then `migrated` with the number of errors that fsck finds.
_MIGRATION_FOLDER: Final = "/var/lib/b2ct/upgrade"
#: Prints nothing on a node that was reinstalled since the upgrade began.
MIGRATION_QUERY: Final = f"ls -a {_MIGRATION_FOLDER} 2>/dev/null; true"
_LOG: Final = "/var/log/b2ct-upgrade.log"
#: The exit code of a migration that finds the remains of a killed one.
_EXIT_KILLED: Final = 75
#: Arguments of one.host.status.
_ENABLED = 0
_DISABLED = 1


class Fact(StrEnum):
    """The job facts that record an upgrade's progress, in order.

    installed.sh of the role opennebula_repository reads two of them.
    """

    PLAN = "plan"
    HOSTS = "hosts"  #: the IDs of the hosts that were enabled
    STOPPED = "stopped"
    DUMP = "dump"  #: the path of the database dump
    READY = "ready"  #: packages, configuration and database fit together
    OPENED = "opened"  #: users may have made changes, so no rollback is possible
    SERVING = HARMLESS  #: other commands may work on the site again
    BACK = "back"  #: a rollback is in progress


@dataclass(frozen=True)
class UpgradePlan:
    """An upgrade of ``nodes`` from the version ``old`` to the release line ``line``.

    ``front`` is the control node that was active when the upgrade began.
    """

    old: str
    line: str
    front: str
    nodes: list[str]

    @classmethod
    def from_json(cls, text: str) -> UpgradePlan:
        """Parse a plan from the JSON text in the job fact ``plan``."""
        return cls(**json.loads(text))


class _ConnectionLostError(B2ctError):
    """The SSH connection broke; the step may still be running on the node."""


@dataclass(frozen=True)
class Upgrade:
    """The steps of an upgrade, each of which is safe to repeat.

    ``facts`` are the milestones reached so far; see :class:`Fact`. ``installed_nodes`` have
    OpenNebula and ``unreachable`` did not answer; any other node is new.
    """

    running: RunningSite
    plan: UpgradePlan
    facts: dict[str, str]
    installed_nodes: frozenset[str]
    unreachable: frozenset[str]
    limit_s: float
    notes: list[str]

    @property
    def nodes(self) -> list[str]:
        """The nodes that get new packages."""
        reachable = self.running.site.nodes.keys() - self.unreachable
        return [name for name in self.plan.nodes if name in reachable]

    @property
    def control(self) -> list[str]:
        """The control nodes that get new packages."""
        return [name for name in self.nodes if name in self.running.site.with_role(Role.CONTROL)]

    @property
    def hypervisors(self) -> list[str]:
        """The hypervisors that get new packages."""
        return [name for name in self.nodes if name in self.running.site.with_role(Role.HYPERVISOR)]

    @property
    def _job(self) -> Job:
        return replace(self.running.job("upgrade"), node=self.plan.front)

    def check_database(self) -> list[str]:
        """Check the database before the upgrade, since only the old fsck can read it.

        Return a problem if a killed migration has left tables behind.
        """
        name, script = self._database_command("tables")
        tables = self.running.run(name, "check the database", script).split()
        if leftover_tables := [table for table in tables if table.startswith("old_")]:
            return [
                f"a killed migration has left {short_list(leftover_tables)}; restore a dump"
                " from before"
            ]
        script = _frontend_command("check")
        self._note_fsck_errors(
            self.running.run(self.plan.front, "check the database", script, STEP_TIMEOUT_S)
        )
        return []

    def keep(self) -> None:
        """Save the old packages and configuration for a rollback, and record the plan."""
        control_script = f"{_packages_command('keep', 'files')} && {_frontend_command('keep')}"
        scripts = dict.fromkeys(self.nodes, _packages_command("keep")) | dict.fromkeys(
            self.control, control_script
        )
        self._run_as_units("keep the old release", scripts)
        # Clear the facts: the entry may be from an earlier upgrade that lacked only its deployment.
        self._job.note(**dict.fromkeys(Fact))
        self._run_on_frontend(
            f"rm -rf {_MIGRATION_FOLDER} && mkdir -p {_MIGRATION_FOLDER} && sync -f"
            f" {_MIGRATION_FOLDER}"
        )
        self._note(Fact.PLAN, json.dumps(asdict(self.plan)))

    def fetch(self) -> list[str]:
        """Switch to the new repository and download the packages; return the failures.

        Unreachable nodes are recorded in the job as ``missed``, so that the hypervisors among them
        can catch up later.
        """
        if missed := sorted(self.unreachable.intersection(self.plan.nodes)):
            self._job.note(missed=" ".join(missed))
        return self._fetch(self.nodes)

    def _fetch(self, names: list[str]) -> list[str]:
        """Switch some nodes to the new repository, and download; return the failures."""
        if failed := self.play("upgrade_repository", names):
            return failed
        self._run_as_units("download the packages", self._package_commands("fetch", names))
        return []

    def freeze_cloud(self) -> None:
        """Disable the hosts and the zone, and wait for running transfers to finish.

        The enabled hosts are recorded only by the first run, because a rerun finds them disabled.
        """
        with self.running.oned() as oned:
            hosts = read_hosts(oned).values()
            enabled_ids = [
                host.number for host in hosts if host.state not in {"disabled", "offline"}
            ]
            if Fact.HOSTS not in self.facts:
                self._note(Fact.HOSTS, " ".join(map(str, enabled_ids)))
            for host_id in enabled_ids:
                oned.call("one.host.status", host_id, _DISABLED)
            oned.call("one.zone.enable", 0, False)
        self.running.wait_for_transfers(self.control, self.limit_s)

    def stop(self) -> None:
        """Stop OpenNebula on all control nodes."""
        self._note(Fact.STOPPED)
        stop_opennebula(self.running)

    def dump(self) -> None:
        """Dump the database, which no migration has touched yet."""
        name, script = self._database_command("dump")
        self._note(Fact.DUMP, self.running.run(name, "dump the database", script, STEP_TIMEOUT_S))
        say(f"  {name}: {self.facts[Fact.DUMP]}")

    def install(self) -> None:
        """Install the packages on all control nodes."""
        self._run_as_units("install the packages", self._package_commands("install", self.control))

    def configure(self) -> None:
        """Migrate the configuration with onecfg, if the release line has migration packages."""
        if line_of(self.plan.line).migration_packages:
            scripts = dict.fromkeys(self.control, _frontend_command("configure"))
            self._run_as_units("migrate the configuration", scripts)

    def migrate(self) -> None:
        """Migrate the database once for all control nodes, on the front-end.

        If an earlier migration was killed halfway, the dump is loaded and the migration starts
        again.
        """
        frontend = self.plan.front
        script = _as_systemd_unit(_frontend_command("migrate"))
        result = self.running.hosts.run(frontend, script, timeout_s=STEP_TIMEOUT_S)
        if result.code == _EXIT_KILLED:
            say("  The migration before was killed. Loading the dump, to begin again.")
            self._load_dump()
            result = self.running.hosts.run(frontend, script, timeout_s=STEP_TIMEOUT_S)
        _raise_failures("migrate the database", {frontend: result})
        self._note_fsck_errors(
            self.running.run(frontend, "be asked", f"cat {_MIGRATION_FOLDER}/migrated")
        )

    def apply_settings(self) -> list[str]:
        """Reapply site.yml's settings to the migrated configuration; return the failures.

        This must happen before any service listens, to close what onecfg's migration has opened. On
        success, the new release is recorded as ready to start.
        """
        if not (failed := self.play("upgrade_settings", self.control)):
            self._require_no_failover()
            self._note(Fact.READY)
        return failed

    def start(self) -> None:
        """Start the new OpenNebula."""
        start_opennebula(self.running)

    def open(self) -> None:
        """Enable the zone, so that users can make changes; this rules out a rollback."""
        self._note(Fact.OPENED)
        self._enable_zone()

    def upgrade_hypervisors(self) -> list[str]:
        """Install the new packages on all hypervisors in parallel; return the failures."""
        # These were unreachable during the download, and may still have the old repository.
        missed = self._job.facts.get("missed", "").split()
        missed_hypervisors = [name for name in self.hypervisors if name in missed]
        if missed_hypervisors and (failed := self._fetch(missed_hypervisors)):
            return failed
        restart = role_script_command("opennebula_node", "upgrade.sh")
        scripts = self._package_commands("install", self.hypervisors)
        self._run_as_units(
            "upgrade", {name: f"{install} && {restart}" for name, install in scripts.items()}
        )
        return []

    def copy_drivers(self) -> None:
        """Copy the drivers to the hosts; note the offline ones, which OpenNebula just skips."""
        with self.running.oned() as oned:
            hosts = [
                host for host in read_hosts(oned).values() if host.name not in self.unreachable
            ]
        hosts = [host for host in hosts if host.element.findtext("VM_MAD") != "dummy"]
        self.notes.extend(
            f"{host.name} is offline; when you enable it, run: onehost sync {host.name} --force"
            for host in hosts
            if host.state == "offline"
        )
        if host_ids := sorted(host.number for host in hosts if host.state != "offline"):
            script = _frontend_command("drivers", ",".join(map(str, host_ids)))
            self.running.run(oned.name, "copy the drivers", script, STEP_TIMEOUT_S)

    def return_to_service(self) -> None:
        """Enable the hosts, except for those that have missed the upgrade."""
        self._enable_hosts(self.unreachable)
        self._note(Fact.SERVING)

    def deploy(self) -> list[str]:
        """Deploy OpenNebula's roles, which also copy new accounts to the standby node.

        The HA stage runs too if the new release line has other systemd units. Return the failures.
        """
        site = self.running.site
        units_changed = site.ha and line_of(self.plan.old).units != site.opennebula.line.units
        stages = ["ha", "opennebula"] if units_changed else ["opennebula"]
        nodes = self.running.ordered_nodes({*self.installed_nodes, *site.ha_nodes})
        return self.running.deploy(stages, nodes, full=True)

    def check(self) -> list[str]:
        """Repeat the checks until they pass: OpenNebula needs time to monitor its hosts."""
        names = self.running.ordered_nodes({*self.nodes, self.plan.front})
        return wait_until_ok(lambda: self.running.check(names), self.limit_s)

    def run_or_roll_back(self, action: Callable[[], Iterable[str] | None]) -> list[str]:
        """Run a step; if it fails, roll the upgrade back. Return the problems.

        A lost connection causes no rollback, because the step may still be running on the node.
        """
        try:
            problems = list(action() or ())
        except _ConnectionLostError:
            raise
        except B2ctError as error:
            problems = ["; ".join(filter(None, (error.message, error.hint)))]
        # After a failover, the step ran without the replicated volumes, and so would a rollback.
        self._require_no_failover()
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
        """Roll back the repositories, packages, configuration, database and host states.

        Packages, configuration and database need restoring only if OpenNebula was stopped
        (``STOPPED``). Once the rollback has begun (``BACK``), ``READY`` means that the old release
        is back in place, so a rerun skips that part. Raise if users may have worked with the new
        release.
        """
        if self.was_opened():
            self._note(Fact.OPENED)
            raise B2ctError("somebody has enabled the zone, so users' work would be lost")
        if Fact.BACK not in self.facts:
            self._job.note(**{Fact.READY: None, Fact.BACK: "yes"})
            self.facts.pop(Fact.READY, None)
            self.facts[Fact.BACK] = "yes"
        self._run_as_units(
            "restore", dict.fromkeys(self.nodes, _packages_command("old-repository"))
        )
        if Fact.STOPPED in self.facts:
            if Fact.READY not in self.facts:
                stop_opennebula(self.running)
                restore_script = (
                    f"{_packages_command('old-packages')} &&"
                    f" {_frontend_command('old-configuration')}"
                )
                self._run_as_units(
                    "restore the old release", dict.fromkeys(self.control, restore_script)
                )
                self._require_no_failover()
                if self.has_migrated():
                    self._load_dump()
                self._note(Fact.READY)
            start_opennebula(self.running, line_of(self.plan.old))
        self._enable_zone()
        self._enable_hosts(frozenset())
        self._job.end()
        self.notes.append(f"the upgrade is undone: OpenNebula {self.plan.old} runs as before")

    def has_migrated(self) -> bool:
        """Return whether this upgrade has started to migrate the database."""
        return (
            Fact.DUMP in self.facts
            and "migrating" in self._run_on_frontend(MIGRATION_QUERY).split()
        )

    def was_opened(self) -> bool:
        """Return whether the new oned runs and somebody has enabled its zone.

        Users may then have made changes that a rollback would lose. An oned that does not answer
        counts as not opened.
        """
        if Fact.READY in self.facts and Fact.BACK not in self.facts:
            with contextlib.suppress(B2ctError), self.running.oned() as oned:
                return not is_zone_disabled(oned)
        return False

    def is_frontend_active(self) -> bool:
        """Return whether the control node on which the upgrade began is the active one."""
        return self.running.frontend().name == self.plan.front

    def _require_no_failover(self) -> None:
        """Raise if the HA pair's VIP has left the node on which the upgrade began."""
        frontend = self.plan.front
        vip = self.running.targets[frontend].variables["opennebula_frontend_failover_address"]
        if vip and not self.running.run(frontend, "be asked", vip_query_command(vip)):
            raise B2ctError(
                f"the services of the HA pair have left {frontend}",
                "when b2ct ha status shows an active node, run the command again",
            )

    def fail_back(self) -> list[str]:
        """Move the HA services back to the node where the upgrade began; return problems."""
        pair_nodes = self.running.seen_as(PairNodes)
        frontend = self.plan.front
        active = self.running.frontend().name
        self.running.wait_for_transfers([active], self.limit_s)
        switch.hand_over(pair_nodes, active, frontend)

        def failback_problems() -> list[str]:
            """Return a problem until that node is active and the database can be read."""
            with contextlib.suppress(B2ctError):
                if self.is_frontend_active():
                    name, script = self._database_command("tables")
                    self.running.run(name, "read the database", script)
                    return []
            return [f"address and database are not on {frontend}"]

        return wait_until_ok(failback_problems, switch.SWITCH_TIMEOUT_S)

    def play(self, tag: str, names: list[str]) -> list[str]:
        """Run a part of the playbook ``upgrade``, and return the failures."""
        return self.running.play("upgrade", names, "--tags", tag)

    def _note_fsck_errors(self, error_count: str) -> None:
        """Add a note, only once, if ``onedb fsck`` has found errors."""
        if error_count != "0":
            log_location = f"/var/log/one/onedb-fsck.log on {self.plan.front}"
            note = f"onedb fsck finds {human_count(int(error_count), 'error')}; see {log_location}"
            if note not in self.notes:
                self.notes.append(note)

    def _package_commands(self, verb: str, names: list[str]) -> dict[str, str]:
        """Return for each node the command that fetches or installs its new packages."""
        line = line_of(self.plan.line)
        scripts = {}
        for name in names:
            frontend_packages = (*line.frontend_packages, *line.migration_packages)
            packages = frontend_packages if name in self.control else line.node_packages
            scripts[name] = _packages_command(verb, self.plan.line, *packages)
        return scripts

    def _database_command(self, verb: str, *args: str) -> tuple[str, str]:
        """Return the node that has the database, and the command that runs ``verb`` there.

        ``verb`` is ``tables``, ``dump`` or ``load``. Without ``args``, MariaDB's script gets the
        name of the database.
        """
        frontend = self.plan.front
        servers = self.running.site.database_nodes
        variables = self.running.targets[frontend].variables
        if variables["opennebula_frontend_db_backend"] == "sqlite":
            return frontend, role_script_command(
                "opennebula_frontend", "upgrade-sqlite.sh", verb, *args
            )
        args = args or (variables["opennebula_frontend_db_name"],)
        name = frontend if frontend in servers else servers[0]
        return name, role_script_command("mariadb", "upgrade.sh", verb, *args)

    def _load_dump(self) -> None:
        """Load the pre-upgrade dump, and remove the migration's state files.

        ``migrating`` is removed only after the load, so that an interrupted load is repeated.
        """
        self._run_on_frontend(f"rm -f {_MIGRATION_FOLDER}/migrated && sync {_MIGRATION_FOLDER}")
        name, script = self._database_command("load", self.facts[Fact.DUMP])
        self._run_as_units("load the dump", {name: script})
        self._run_on_frontend(f"rm -f {_MIGRATION_FOLDER}/migrating && sync {_MIGRATION_FOLDER}")
        self.notes.append(f"the replaced database stays on {name}, with before-restore in its name")

    def _enable_zone(self) -> None:
        """Enable the zone, if this upgrade has disabled it."""
        if Fact.HOSTS in self.facts:
            with self.running.oned() as oned:
                oned.call("one.zone.enable", 0, True)

    def _enable_hosts(self, skipped_hosts: frozenset[str]) -> None:
        """Enable the hosts that the upgrade disabled, except drained and skipped ones."""
        enabled_before = self.facts.get(Fact.HOSTS, "").split()
        with self.running.oned() as oned:
            for host in read_hosts(oned).values():
                if (
                    str(host.number) not in enabled_before
                    or host.state != "disabled"
                    or host.drained
                ):
                    continue
                if host.name in skipped_hosts:
                    self.notes.append(f"{host.name} stays disabled; enable it after its upgrade")
                else:
                    oned.call("one.host.status", host.number, _ENABLED)

    def _run_as_units(self, action: str, scripts: Mapping[str, str]) -> None:
        """Run a script on each node as a systemd unit; raise if any fails."""
        units = {name: _as_systemd_unit(script) for name, script in scripts.items()}
        _raise_failures(action, self.running.hosts.run_each(units, STEP_TIMEOUT_S))

    def _run_on_frontend(self, script: str) -> str:
        """Run a script for the migration's state files on the front-end; return its output."""
        return self.running.run(self.plan.front, "keep the state of the migration", script)

    def _note(self, fact: Fact, text: str = "yes") -> None:
        """Record a fact of the upgrade, both in the job and in ``self.facts``."""
        self._job.note(**{fact: text})
        self.facts[fact] = text


def _packages_command(*args: str) -> str:
    """Return the command that runs packages.sh of the role opennebula_repository."""
    return role_script_command("opennebula_repository", "packages.sh", *args)


def _frontend_command(*args: str) -> str:
    """Return the command that runs upgrade.sh of the role opennebula_frontend."""
    return role_script_command("opennebula_frontend", "upgrade.sh", *args)


def _as_systemd_unit(script: str) -> str:
    """Return a command that runs a script as a systemd unit, with a log and a lock.

    The script keeps running if the connection breaks, and the next script waits for it. On failure,
    the command prints this script's part of the log, which follows the last line that starts with
    "=".
    """
    logged_script = f"(umask 077 && date +=%c >>{_LOG}) && exec >>{_LOG} 2>&1 && {script}"
    unit = shlex.join(["flock", "/run/b2ct-upgrade", "sh", "-c", logged_script]).replace("$", "$$")
    on_failure = f"{{ code=$?; tail -n 200 {_LOG} | tac | sed '/^=/,$d' | tac; exit $code; }}"
    return f"systemd-run --quiet --wait --collect {unit} || {on_failure}"


def _raise_failures(action: str, results: Mapping[str, CommandResult]) -> None:
    """Raise if a node's command failed; a broken connection raises _ConnectionLostError."""
    failed = {name: result for name, result in results.items() if result.code != 0}
    messages = [
        f"{name}: cannot {action}: {failure_summary(result.reason)}"
        for name, result in failed.items()
    ]
    if any(result.error for result in failed.values()):
        raise _ConnectionLostError("; ".join(messages), "the step may still run there")
    if failed:
        raise B2ctError("; ".join(messages), f"see {_LOG} there")
