"""Find the systemd units that must run on a node, for `b2ct status` and `b2ct verify`."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from b2ct.derived.pair import resolve_ha_pair, vip_query_command
from b2ct.model import Family, Site
from b2ct.remote.fleet import Target

CHECK: Final = "units.test_needed_units_run"
#: These units must run whenever a unit that wants them runs, so b2ct's own units need no list.
_HELPER_UNITS: Final = (
    "b2ct-*",
    *(f"opennebula-{name}.service" for name in ("hem", "ssh-agent", "guacd", "novnc")),
)
_PROPERTIES: Final = (
    "Id,Names,LoadState,ActiveState,SubState,Type,RemainAfterExit,WantedBy,TriggeredBy,"
    "InactiveEnterTimestampMonotonic"
)
_HAS_VIP: Final = "HasVip=yes"
Properties = Mapping[str, str]


@dataclass(frozen=True)
class StoppedUnit:
    """A unit that should run but does not. ``state`` is a phrase such as ``has failed``."""

    name: str
    state: str
    is_installed: bool = True

    @property
    def check(self) -> str:
        """The check name with which site.yml can accept the failure of this unit alone."""
        return f"{CHECK}[{self.name.removesuffix('.service')}]"

    @property
    def awaits_deployment(self) -> bool:
        """Whether it is one of b2ct's own and missing, as on a node of an earlier release."""
        return self.name.startswith("b2ct-") and not self.is_installed

    def __str__(self) -> str:
        return f"{self.name} {self.state}"


def query_command(site: Site, target: Target) -> str:
    """Return the shell command that prints the state of a node's units for :func:`stopped_units`.

    On an HA node it also prints whether the node holds the virtual IP, because some units run only
    there.
    """
    units = [*_required_units(site, target, has_vip=True), *_HELPER_UNITS]
    command = shlex.join(["systemctl", "show", "--all", f"--property={_PROPERTIES}", *units])
    ha_pair = resolve_ha_pair(site)
    if ha_pair is None or target.name not in site.ha_nodes:
        return command
    return f"{vip_query_command(ha_pair.address.ip)} | sed 's/.*/{_HAS_VIP}/'; {command}"


def stopped_units(site: Site, target: Target, output: str) -> list[StoppedUnit] | None:
    """Return the units that should run and do not, causes before their effects.

    :return: None if systemd has not answered.
    """
    units: dict[str, Properties] = {}
    for block in output.split("\n\n"):
        assignments = (line.partition("=") for line in block.splitlines())
        properties = {key: value for key, _, value in assignments}
        for name in f"{properties.get('Id', '')} {properties.get('Names', '')}".split():
            units[name] = properties
    if not units:
        return None
    required = _required_units(site, target, has_vip=_HAS_VIP in output)
    helpers = [
        name
        for name in sorted(units)
        if name.startswith("b2ct-") or name in _HELPER_UNITS
        if _is_wanted(units[name], units)
    ]
    needed = {name: units.get(name, {}) for name in (*required, *helpers)}
    return [_as_stopped(name, unit) for name, unit in needed.items() if not _is_running(unit)]


def _is_running(unit: Properties) -> bool:
    """Return whether a unit is active or starting, and not waiting to restart after a crash."""
    is_restarting = unit.get("SubState", "").startswith("auto-restart")
    return unit.get("ActiveState") in {"active", "activating", "reloading"} and not is_restarting


def _as_stopped(name: str, unit: Properties) -> StoppedUnit:
    """Return a unit that is not running, with the reason."""
    if unit.get("LoadState", "not-found") == "not-found":
        return StoppedUnit(name, "is not installed", is_installed=False)
    states = {"failed": "has failed", "activating": "keeps restarting"}
    return StoppedUnit(name, states.get(unit["ActiveState"], "is stopped"))


def _is_wanted(unit: Properties, units: Mapping[str, Properties]) -> bool:
    """Return whether a helper unit should run now, because a target or running unit wants it.

    A unit that a timer or socket starts need not run. A oneshot unit counts only if it should
    remain active and has been stopped: one that never ran is waiting for the next boot.
    """
    if unit.get("LoadState") == "not-found" or unit.get("TriggeredBy"):
        return False
    if unit.get("Type") == "oneshot":
        was_stopped = unit.get("InactiveEnterTimestampMonotonic", "0") != "0"
        if unit.get("RemainAfterExit") != "yes" or not was_stopped:
            return False
    wanted_by = unit.get("WantedBy", "").split()
    return any(name.endswith(".target") or _is_running(units.get(name, {})) for name in wanted_by)


def _required_units(site: Site, target: Target, *, has_vip: bool) -> list[str]:
    """Return the units that site.yml requires on a node, each after its dependencies.

    ``has_vip`` adds the units of the active HA node. Nothing is required on a legacy OS release.
    """
    release = site.resolved[target.name].release
    if release.legacy:
        return []
    is_el = release.family is Family.EL
    # Variables that need facts or the vault are missing here; they read as empty and require no
    # unit.
    target = replace(target, variables=defaultdict(tuple, target.variables))
    names = (
        *_system_units(target, is_el=is_el),
        *_cluster_units(target),
        *_cloud_units(site, target, is_el=is_el, has_vip=has_vip),
        *_service_units(target),
        *_monitoring_units(target, is_el=is_el),
    )
    return list(dict.fromkeys(name if "." in name else f"{name}.service" for name in names))


def _system_units(target: Target, *, is_el: bool) -> Iterator[str]:
    yield "chronyd" if is_el else "chrony"
    if target.variables["base_firewall"]:
        yield "firewalld" if is_el else "nftables"


def _cluster_units(target: Target) -> Iterator[str]:
    """Yield the units that a node needs for SAN access, clustering, HA and LVS."""
    groups = set(target.groups)
    variables = target.variables
    if "san" in groups:
        transport = variables["san_transport"]
        if transport == "iscsi":
            yield "iscsid"
        luns = dict(variables["san_luns"]) | dict(variables["san_named_luns"])
        if transport != "attached" or any(lun["paths"] > 1 for lun in luns.values()):
            yield "multipathd"
    if groups & {"cluster", "pair_pacemaker"}:
        yield from ("corosync", "pacemaker")
    if "sbd" in groups:
        yield "sbd"
    if "qdevice" in groups:
        is_arbitrator = variables["qdevice_arbitrator"] == target.name
        yield "corosync-qnetd" if is_arbitrator else "corosync-qdevice"
    if "pair_heartbeat" in groups:
        yield "heartbeat"
    if variables["lvs_director"]:
        yield "keepalived"


def _cloud_units(site: Site, target: Target, *, is_el: bool, has_vip: bool) -> Iterator[str]:
    """Yield the units that a node needs as database, front-end or hypervisor.

    In an HA pair, the failover services run only on the node that holds the virtual IP
    (``has_vip``).
    """
    groups = target.groups
    variables = target.variables
    if "database" in groups and variables["mariadb_member"] == "arbitrator":
        yield "garbd" if is_el else "garb"
    elif "database" in groups and not variables["mariadb_failover"]:
        yield "mariadb"
    if has_vip:
        yield from variables["pair_heartbeat_units"] or variables["pair_pacemaker_units"]
    if "control" in groups:
        is_in_pair = variables["opennebula_frontend_failover_address"]
        if variables["opennebula_frontend_active"] and not is_in_pair:
            yield from site.opennebula.line.units
        yield from ("b2ct-guard.socket", "b2ct-local-ports", "nginx")
    if "hypervisor" in groups:
        yield "libvirtd"


def _service_units(target: Target) -> Iterator[str]:
    """Yield the units that a node needs for Squid, CVMFS, rOCCI, Slurm and ARC."""
    groups = target.groups
    variables = target.variables
    if "cache" in groups:
        yield "frontier-squid" if variables["squid_flavour"] == "frontier" else "squid"
    if "cvmfs" in groups:
        yield "autofs"
    if "control" in groups and variables["rocci_enabled"]:
        yield from ("rocci", "b2ct-rocci-gate")
    if "batch" in groups:
        yield "munge"
        if variables["batch_shares"]:
            yield "slurmdbd"
        yield "slurmctld"
        if variables["batch_serve_homes"]:
            yield "nfs-server"
    if "grid" in groups:
        yield from ("arc-arex", "arc-arex-ws")


def _monitoring_units(target: Target, *, is_el: bool) -> Iterator[str]:
    """Yield the units that a node needs for metrics, alerts and NRPE.

    A webhook whose value only a playbook can expand (``target.unknown``) counts as set.
    """
    variables = target.variables
    if not variables["monitoring_enabled"]:
        return
    yield "prometheus-node-exporter"
    if variables["monitoring_server"]:
        yield "prometheus"
        has_webhook = variables["monitoring_webhook"] or "monitoring_webhook" in target.unknown
        if variables["monitoring_mail"] or has_webhook:
            yield "prometheus-alertmanager"
    if variables["monitoring_nrpe_hosts"]:
        yield "nrpe" if is_el else "nagios-nrpe-server"
