"""Start and stop the roles' services in order, each through the role's files/power.sh."""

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
from b2ct.maintain.site import RunningSite, wait_until_ok
from b2ct.maintain.work import Step
from b2ct.model import Site

Variables = Mapping[str, Any]
#: Prints something on a node whose services are held (hold.sh of the role base).
HELD_QUERY: Final = "ls /etc/systemd/system/*/b2ct-hold.conf 2>/dev/null"
#: The Galera action that runs on only one of the database servers.
_BOOTSTRAP: Final = "bootstrap"


@dataclass(frozen=True)
class PowerAction:
    """A verb of a role's power.sh. All nodes run it in parallel, unless ``sequential``.

    With ``also_single_node``, it also runs when one node restarts alone. With ``without_peer``, it
    runs only if one member of a two-node cluster stays off.
    """

    verb: str
    title: str
    sequential: bool = False
    also_single_node: bool = False
    without_peer: bool = False


@dataclass(frozen=True)
class RoleService:
    """A role's service, with the actions that start and stop it.

    It runs on those nodes of ``group`` for which ``get_args`` returns arguments for power.sh
    instead of None.
    """

    role: str
    group: str
    start: Sequence[PowerAction] = ()
    stop: Sequence[PowerAction] = ()
    get_args: Callable[[Site, Variables], Sequence[str] | None] = lambda *_: ()


def _cluster_service(group: str, resources: str, *quorum_actions: PowerAction) -> RoleService:
    """Return the service of a Corosync and Pacemaker cluster with the given resources.

    ``group`` is the inventory group of its members, and ``resources`` describes the resources in
    step titles. ``quorum_actions`` run between the start of Corosync and that of Pacemaker.
    """
    start = (
        PowerAction("start-corosync", "Start Corosync", also_single_node=True),
        *quorum_actions,
        PowerAction("start-pacemaker", "Start Pacemaker", also_single_node=True),
        PowerAction("start-resources", f"Start {resources}", sequential=True),
    )
    stop = (
        PowerAction("stop-resources", f"Stop {resources}", sequential=True),
        PowerAction("stop-pacemaker", "Stop Pacemaker", also_single_node=True),
        PowerAction("stop-corosync", "Stop Corosync", also_single_node=True),
    )
    return RoleService("cluster", group, start, stop)


def _start_and_stop(
    service_name: str, *, sequential: bool = False
) -> tuple[list[PowerAction], list[PowerAction]]:
    """Return the plain start actions and stop actions of a service."""
    return [PowerAction("start", f"Start {service_name}", sequential)], [
        PowerAction("stop", f"Stop {service_name}", sequential)
    ]


def _nfs_args(_: Site, variables: Variables) -> list[str] | None:
    """Return the paths of a node's NFS datastores, or None if it has none."""
    return [
        mount["path"] for mount in variables["nfs_client_mounts"] if mount.get("datastore")
    ] or None


def _gfs2_args(_: Site, variables: Variables) -> list[str] | None:
    """Return a node's GFS2 mount point as power.sh arguments, or None without GFS2."""
    return [variables["san_mount"]] if variables["san_driver"] == "gfs2" else None


def _galera_args(member: str, _: Site, variables: Variables) -> list[str] | None:
    """Return ``[member]`` if a node is that kind of Galera member, or else None."""
    return (
        [member] if variables["mariadb_galera"] and variables["mariadb_member"] == member else None
    )


def _vip_args(site: Site, _: Variables) -> list[str] | None:
    """Return the HA pair's VIP as power.sh arguments, or None without an HA pair."""
    return [str(ha_pair.address.ip)] if (ha_pair := resolve_ha_pair(site)) else None


def _lone_frontend_args(site: Site, variables: Variables) -> Sequence[str] | None:
    """Return OpenNebula's units for an active front-end outside an HA pair, or else None."""
    is_lone = (
        variables["opennebula_frontend_active"]
        and not variables["opennebula_frontend_failover_address"]
    )
    return site.opennebula.line.units if is_lone else None


def _alerts_args(site: Site, variables: Variables) -> Sequence[str] | None:
    """Select the node that sends alerts: the monitoring server, if mail or a webhook is set.

    Return its power.sh arguments, which are empty. None means that the node is skipped.
    """
    sends_alerts = site.monitoring.mail or site.monitoring.webhook
    return (
        ()
        if sends_alerts and variables["monitoring_enabled"] and variables["monitoring_server"]
        else None
    )


_START_DATABASE, _STOP_DATABASE = _start_and_stop("the database", sequential=True)
# Not for the HA pair, whose remaining node may have the older data.
_START_ALONE: Final = PowerAction(
    "start-alone", "Stop waiting for the other member", without_peer=True
)
#: The services that a front-end outside the HA pair needs, in start order.
BEFORE_FRONTEND: Final = (
    RoleService(
        "nfs_client",
        "nfs_client",
        [PowerAction("start", "Mount the NFS datastores")],
        get_args=_nfs_args,
    ),
    _cluster_service("cluster", "the shared storage", _START_ALONE),
    RoleService(
        "san", "san", [PowerAction("start", "Wait for the shared file system")], get_args=_gfs2_args
    ),
    RoleService(
        "mariadb",
        "database",
        [
            PowerAction(_BOOTSTRAP, "Start the database server that has stopped last"),
            *_START_DATABASE,
        ],
        _STOP_DATABASE,
        partial(_galera_args, "server"),
    ),
    # The arbitrator stops first: Galera marks a server as the last one only if no other member is
    # left.
    RoleService(
        "mariadb",
        "database",
        *_start_and_stop("the database's arbitrator"),
        partial(_galera_args, "arbitrator"),
    ),
    RoleService(
        "drbd", "pair_heartbeat", stop=[PowerAction("stop", "Stop DRBD", also_single_node=True)]
    ),
    RoleService(
        "pair_heartbeat",
        "pair_heartbeat",
        [PowerAction("start", "Start Heartbeat", also_single_node=True)],
        [
            PowerAction("stop-standby", "Stop Heartbeat where it stands by"),
            PowerAction("stop", "Stop Heartbeat", also_single_node=True),
        ],
        _vip_args,
    ),
    _cluster_service("pair_pacemaker", "the services of the HA pair"),
)
FRONTEND: Final = RoleService(
    "opennebula_frontend", "control", *_start_and_stop("OpenNebula"), _lone_frontend_args
)
#: The services that VMs need, in start order.
BEFORE_VMS: Final = (*BEFORE_FRONTEND, FRONTEND)
#: The services that start after the VMs, in start order.
AFTER_VMS: Final = (
    RoleService("batch", "batch", *_start_and_stop("the batch queue")),
    RoleService("monitoring", "all", *_start_and_stop("sending alerts"), _alerts_args),
)


def power_command(role: str, *args: str) -> str:
    """Return the command that runs a role's power.sh with some arguments.

    The base role's hold.sh is prepended. It provides the functions that keep services from starting
    by themselves.
    """
    source = role_program("base", "hold.sh") + role_program(role, "power.sh")
    return shlex.join(["sh", "-c", source, "power.sh", *args])


@dataclass(frozen=True)
class PowerControl:
    """Starts and stops services on some nodes, waiting at most ``limit_s`` for each step.

    :param alone: the other nodes keep running, so these only leave and rejoin their clusters.
    """

    running: RunningSite
    nodes: Collection[str]
    limit_s: float
    alone: bool = False

    def stop_steps(self, services: Sequence[RoleService]) -> Iterator[Step]:
        """Yield the steps that stop some services, in reverse start order."""
        for service in reversed(services):
            yield from self._action_steps(service, service.stop)

    def start_steps(self, services: Sequence[RoleService]) -> Iterator[Step]:
        """Yield the steps that start some services. Each is retried until its time limit."""
        for service in services:
            for step in self._action_steps(service, service.start):
                attempt = partial(_run_step, step)
                yield Step(step.title, partial(wait_until_ok, attempt, self.limit_s))

    def run(self, role: str, args_by_node: Mapping[str, Sequence[str]]) -> list[str]:
        """Run a role's power.sh on some nodes, each with its arguments; return the failures."""
        scripts = {name: power_command(role, *args) for name, args in args_by_node.items()}
        failures = []
        for name, result in self.running.hosts.run_each(scripts, self.limit_s).items():
            if result.code != 0:
                last_lines = " ".join(result.reason.splitlines()[-3:])
                failures.append(f"{name}: {last_lines or f'exit code {result.code}'}")
        return failures

    def press_power_buttons(self, guests_by_host: Mapping[str, Sequence[str]]) -> None:
        """Press the virtual power button of some guests, which are given by host."""
        args_by_node = {
            name: ["stop", *guests] for name, guests in guests_by_host.items() if name in self.nodes
        }
        self.run("opennebula_node", args_by_node)

    def _action_steps(self, service: RoleService, actions: Iterable[PowerAction]) -> Iterator[Step]:
        """Yield a step for each action that applies, run on the nodes that have the service.

        With ``alone``, the actions that affect a whole cluster are skipped. A ``without_peer``
        action runs only if just one member of a two-node cluster takes part.
        """
        args_by_node = {}
        for name, target in self.running.targets.items():
            if name in self.nodes and service.group in ("all", *target.groups):
                args = service.get_args(self.running.site, target.variables)
                if args is not None:
                    args_by_node[name] = args
        lacks_peer = len(args_by_node) == 1 and len(self.running.site.cluster_nodes) == 2
        for action in actions:
            if action.without_peer and not lacks_peer:
                continue
            if args_by_node and (action.also_single_node or not self.alone):
                title = f"{action.title} ({short_list(list(args_by_node))})"
                yield Step(title, partial(self._run_action, service.role, action, args_by_node))

    def _run_action(
        self, role: str, action: PowerAction, args_by_node: Mapping[str, Sequence[str]]
    ) -> list[str]:
        """Run an action on its nodes, in parallel or one by one; return the failures."""
        if action.verb == _BOOTSTRAP:
            return self._bootstrap_galera(args_by_node)
        argv_by_node = {name: [action.verb, *args] for name, args in args_by_node.items()}
        if not action.sequential:
            return self.run(role, argv_by_node)
        for name, argv in argv_by_node.items():
            if failures := self.run(role, {name: argv}):
                return failures
        return []

    def _bootstrap_galera(self, servers: Collection[str]) -> list[str]:
        """Bootstrap Galera on the server that stopped last, unless a cluster already runs.

        A second bootstrap would create two separate clusters. Raise unless exactly one server
        reports that it stopped last, and so has the newest data.
        """
        state_command = power_command("mariadb", "state")
        states = {
            name: self.running.run(name, "ask the database", state_command) for name in servers
        }
        if "runs" in states.values():
            return []
        stopped_last = [name for name in servers if states[name] == "last"]
        if len(stopped_last) != 1:
            raise B2ctError(
                f"it is unknown which of {short_list(list(servers))} has the newest database",
                "see docs/optional/use-galera-and-lvs.md, Restart Galera after a full outage",
            )
        return self.run("mariadb", {stopped_last[0]: [_BOOTSTRAP]})


def _run_step(step: Step) -> list[str]:
    """Run a step, and return its problems as a list."""
    return list(step.do() or ())
