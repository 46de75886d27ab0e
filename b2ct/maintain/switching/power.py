"""The order in which the roles start and stop their services, each with its files/power.sh."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from b2ct.check.report import short_list
from b2ct.data import role_program
from b2ct.derived.pair import resolve_ha_pair
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.work import Step
from b2ct.model import Site

Variables = Mapping[str, Any]
#: Prints something on a node whose services are held (hold.sh of the role base).
HELD: Final = "ls /etc/systemd/system/*/b2ct-hold.conf 2>/dev/null"
#: The step of Galera's servers that only one of them does.
_BOOTSTRAP: Final = "bootstrap"


@dataclass(frozen=True)
class Action:
    """A step of a role. Its nodes do it at the same time, unless ``in_turn``.

    :param of_member: a node also does it when it restarts alone.
    :param without_peer: only needed if one of a cluster's two members stays off.
    """

    verb: str
    title: str
    in_turn: bool = False
    of_member: bool = False
    without_peer: bool = False


@dataclass(frozen=True)
class Part:
    """The service of a role. It runs on the nodes of ``group`` that ``words`` gives arguments."""

    role: str
    group: str
    start: Sequence[Action] = ()
    stop: Sequence[Action] = ()
    words: Callable[[Site, Variables], Sequence[str] | None] = lambda *_: ()


def _cluster(group: str, what: str, *quorum: Action) -> Part:
    start = (
        Action("start-corosync", "Start Corosync", of_member=True),
        *quorum,
        Action("start-pacemaker", "Start Pacemaker", of_member=True),
        Action("start-resources", f"Start {what}", in_turn=True),
    )
    stop = (
        Action("stop-resources", f"Stop {what}", in_turn=True),
        Action("stop-pacemaker", "Stop Pacemaker", of_member=True),
        Action("stop-corosync", "Stop Corosync", of_member=True),
    )
    return Part("cluster", group, start, stop)


def _both(what: str, *, in_turn: bool = False) -> tuple[list[Action], list[Action]]:
    return [Action("start", f"Start {what}", in_turn)], [Action("stop", f"Stop {what}", in_turn)]


def _nfs(_: Site, its: Variables) -> list[str] | None:
    return [one["path"] for one in its["nfs_client_mounts"] if one.get("datastore")] or None


def _gfs2(_: Site, its: Variables) -> list[str] | None:
    return [its["san_mount"]] if its["san_driver"] == "gfs2" else None


def _galera(member: str, _: Site, its: Variables) -> list[str] | None:
    return [member] if its["mariadb_galera"] and its["mariadb_member"] == member else None


def _address(site: Site, _: Variables) -> list[str] | None:
    return [str(found.address.ip)] if (found := resolve_ha_pair(site)) else None


def _lone_frontend(site: Site, its: Variables) -> Sequence[str] | None:
    is_lone = its["opennebula_frontend_active"] and not its["opennebula_frontend_failover_address"]
    return site.opennebula.line.units if is_lone else None


def _alerts(site: Site, its: Variables) -> Sequence[str] | None:
    sends = site.monitoring.mail or site.monitoring.webhook
    return () if sends and its["monitoring_enabled"] and its["monitoring_server"] else None


_START_DATABASE, _STOP_DATABASE = _both("the database", in_turn=True)
# Not for the HA pair, whose remaining node may have the older data.
_ALONE: Final = Action("start-alone", "Stop waiting for the other member", without_peer=True)
#: What a front-end outside the HA pair needs, in the order of starting.
BELOW_FRONTEND: Final = (
    Part("nfs_client", "nfs_client", [Action("start", "Mount the NFS datastores")], words=_nfs),
    _cluster("cluster", "the shared storage", _ALONE),
    Part("san", "san", [Action("start", "Wait for the shared file system")], words=_gfs2),
    Part(
        "mariadb",
        "database",
        [Action(_BOOTSTRAP, "Start the database server that has stopped last"), *_START_DATABASE],
        _STOP_DATABASE,
        partial(_galera, "server"),
    ),
    # It stops first: Galera marks a server as the last one only if no other member is left.
    Part(
        "mariadb", "database", *_both("the database's arbitrator"), partial(_galera, "arbitrator")
    ),
    Part("drbd", "pair_heartbeat", stop=[Action("stop", "Stop DRBD", of_member=True)]),
    Part(
        "pair_heartbeat",
        "pair_heartbeat",
        [Action("start", "Start Heartbeat", of_member=True)],
        [
            Action("stop-standby", "Stop Heartbeat where it stands by"),
            Action("stop", "Stop Heartbeat", of_member=True),
        ],
        _address,
    ),
    _cluster("pair_pacemaker", "the services of the HA pair"),
)
FRONTEND: Final = Part("opennebula_frontend", "control", *_both("OpenNebula"), _lone_frontend)
#: What virtual machines need, in the order of starting.
BELOW_MACHINES: Final = (*BELOW_FRONTEND, FRONTEND)
#: What starts after the machines, in that order.
ABOVE_MACHINES: Final = (
    Part("batch", "batch", *_both("the batch queue")),
    Part("monitoring", "all", *_both("sending alerts"), _alerts),
)


def script(role: str, *words: str) -> str:
    """Return the command for a step of a role."""
    text = role_program("base", "hold.sh") + role_program(role, "power.sh")
    return shlex.join(["sh", "-c", text, "power.sh", *words])


@dataclass(frozen=True)
class Power:
    """Starts and stops services on some nodes, waiting ``limit_s`` for a step at most.

    :param alone: the other nodes go on, so these only leave and join their clusters.
    """

    running: RunningSite
    nodes: Collection[str]
    limit_s: float
    alone: bool = False

    def stopping(self, parts: Sequence[Part]) -> Iterator[Step]:
        """Return the steps that stop some parts, the last one first."""
        for part in reversed(parts):
            yield from self._steps(part, part.stop)

    def starting(self, parts: Sequence[Part]) -> Iterator[Step]:
        """Return the steps that start some parts. Each is repeated until it succeeds."""
        for part in parts:
            for step in self._steps(part, part.start):
                attempt = partial(_listed, step)
                yield Step(step.title, partial(until_none, attempt, self.limit_s))

    def run(self, role: str, words: Mapping[str, Sequence[str]]) -> list[str]:
        """Do a step of a role on some nodes, with the arguments for each; return the failures."""
        scripts = {name: script(role, *own) for name, own in words.items()}
        failures = []
        for name, result in self.running.hosts.run_each(scripts, self.limit_s).items():
            if result.code != 0:
                last_lines = " ".join(result.reason.splitlines()[-3:])
                failures.append(f"{name}: {last_lines or f'exit code {result.code}'}")
        return failures

    def press(self, guests: Mapping[str, Sequence[str]]) -> None:
        """Press the power buttons of guests, which it gets by host."""
        words = {name: ["stop", *own] for name, own in guests.items() if name in self.nodes}
        self.run("opennebula_node", words)

    def _steps(self, part: Part, actions: Iterable[Action]) -> Iterator[Step]:
        members = {}
        for name, target in self.running.targets.items():
            if name in self.nodes and part.group in ("all", *target.groups):
                args = part.words(self.running.site, target.variables)
                if args is not None:
                    members[name] = args
        lacks_peer = len(members) == 1 and len(self.running.site.cluster_nodes) == 2
        for action in actions:
            if action.without_peer and not lacks_peer:
                continue
            if members and (action.of_member or not self.alone):
                title = f"{action.title} ({short_list(list(members))})"
                yield Step(title, partial(self._do, part.role, action, members))

    def _do(self, role: str, action: Action, members: Mapping[str, Sequence[str]]) -> list[str]:
        if action.verb == _BOOTSTRAP:
            return self._bootstrap(members)
        words = {name: [action.verb, *own] for name, own in members.items()}
        if not action.in_turn:
            return self.run(role, words)
        for name, command in words.items():
            if failures := self.run(role, {name: command}):
                return failures
        return []

    def _bootstrap(self, servers: Collection[str]) -> list[str]:
        """Make a new Galera cluster, unless one runs: there would be two."""
        asked = script("mariadb", "state")
        states = {name: self.running.run(name, "ask the database", asked) for name in servers}
        if "runs" in states.values():
            return []
        last = [name for name in servers if states[name] == "last"]
        if len(last) != 1:
            raise B2ctError(
                f"it is unknown which of {short_list(list(servers))} has the newest database",
                "see docs/optional/use-galera-and-lvs.md, Restart Galera after a full outage",
            )
        return self.run("mariadb", {last[0]: [_BOOTSTRAP]})


def _listed(step: Step) -> list[str]:
    return list(step.do() or ())
