"""Services that have left a node, from one table of what each of them leaves."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from .node import Item, RefusedError, at, empty, has_files, read, run

#: A file for each removed service, whose data are still there.
FORMER = "/var/lib/b2ct/former"
_UNITS = "/etc/systemd/system"
_NGINX = ("systemctl", "try-reload-or-restart", "nginx")


class Service(NamedTuple):
    """What a service leaves on a node."""

    #: The service belongs on the nodes of this group, if all ``switches`` are set. A role that runs
    #: on the group stops a service that is switched off, unless ``by_base`` says otherwise.
    group: str
    #: A file that only b2ct writes; with ``text``, a file in which only b2ct writes that.
    mark: str
    text: str = ""
    switches: tuple[str, ...] = ()
    by_base: bool = False
    units: tuple[str, ...] = ()
    #: Files by which another program serves it, and the command that makes it read them again.
    doors: tuple[str, ...] = ()
    reload: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    #: The folder of its data.
    data: str = ""
    #: Virtual machines or other nodes may depend on it, so it is only named.
    manual: bool = False


# fmt: off
SERVICES = {
    # The settings of sshd stay: without them, keys in the homes would count.
    "batch": Service(
        "batch", "/usr/local/sbin/b2ct-batch", units=("b2ct-batch.timer", "slurmctld.service"),
        files=("/etc/b2ct/batch", "/etc/slurm/slurm.conf", "/etc/slurm/cgroup.conf",
               f"{_UNITS}/b2ct-batch.timer", f"{_UNITS}/b2ct-batch.service",
               f"{_UNITS}/slurmctld.service.d/b2ct.conf")),
    "batch-export": Service(
        "batch", "/etc/exports.d/b2ct-batch.exports",
        doors=("/etc/exports.d/b2ct-batch.exports",), reload=("exportfs", "-r")),
    "squid": Service(
        "cache", f"{_UNITS}/squid.service.d/b2ct.conf", units=("squid.service",),
        data="/var/spool/squid"),
    "frontier-squid": Service(
        "cache", f"{_UNITS}/frontier-squid.service.d/b2ct.conf", units=("frontier-squid.service",),
        data="/var/cache/squid"),
    "wpad": Service(
        "control", "/etc/nginx/conf.d/b2ct-wpad.conf",
        doors=("/etc/nginx/conf.d/b2ct-wpad.conf",), reload=_NGINX),
    "rocci": Service(
        "control", "/opt/b2ct/rocci", switches=("rocci_enabled",), units=("rocci.service",),
        doors=("/etc/nginx/conf.d/b2ct-rocci.conf",), reload=_NGINX,
        files=(f"{_UNITS}/rocci.service",)),
    "lvs-director": Service(
        "lvs", f"{_UNITS}/keepalived.service.d/b2ct.conf", units=("keepalived.service",),
        files=("/etc/keepalived/keepalived.conf", "/etc/modules-load.d/b2ct-lvs.conf",
               "/usr/libexec/keepalived/b2ct-lvs-mark")),
    "lvs": Service(
        "lvs", "/etc/sysctl.d/65-b2ct-lvs.conf", units=("b2ct-lvs-held.service",),
        files=("/etc/b2ct/lvs", f"{_UNITS}/b2ct-lvs-held.service")),
    "vm-gateway": Service(
        "vm_network", f"{_UNITS}/b2ct-vm-gateway.service", switches=("vm_network_gateway",),
        by_base=True, units=("b2ct-vm-gateway.service",), files=("/etc/b2ct/vm-gateway.nft",)),
    "vm-network": Service(
        "vm_network", f"{_UNITS}/b2ct-vm-network.service",
        units=("b2ct-vm-gateway.service", "b2ct-vm-network.service"),
        files=("/usr/libexec/b2ct/vm-network",)),
    "metrics": Service(
        "all", "/usr/local/sbin/b2ct-metrics", switches=("monitoring_enabled",),
        units=("b2ct-metrics.timer", "prometheus-node-exporter.service"),
        files=("/etc/b2ct/metrics.json", f"{_UNITS}/b2ct-metrics.timer",
               f"{_UNITS}/b2ct-metrics.service", f"{_UNITS}/prometheus-node-exporter.service")),
    "prometheus": Service(
        "all", "/etc/b2ct/prometheus", switches=("monitoring_enabled", "monitoring_server"),
        units=("b2ct-status.timer", "prometheus.service"),
        doors=("/etc/nginx/conf.d/b2ct-status.conf",), reload=_NGINX,
        files=("/usr/local/sbin/b2ct-status", f"{_UNITS}/b2ct-status.timer",
               f"{_UNITS}/b2ct-status.service", f"{_UNITS}/prometheus.service"),
        data="/var/lib/b2ct-prometheus"),
    "nrpe": Service(
        "all", "/etc/nagios/b2ct-nrpe.cfg",
        switches=("monitoring_enabled", "monitoring_nrpe_hosts"),
        units=("nrpe.service", "nagios-nrpe-server.service"),
        files=(f"{_UNITS}/nrpe.service.d/b2ct.conf",
               f"{_UNITS}/nagios-nrpe-server.service.d/b2ct.conf")),
    "front-end": Service("control", "/etc/nginx/conf.d/b2ct-opennebula.conf", manual=True),
    "hypervisor": Service(
        "hypervisor", "/var/lib/one/.ssh/authorized_keys", "b2ct: the front-ends of this site",
        manual=True),
    "database": Service("database", "/usr/local/sbin/b2ct-database-backup", manual=True),
    "failover-pair": Service("ha", "/etc/sysctl.d/65-b2ct-drbd.conf", manual=True),
    "san": Service("san", f"{_UNITS}/pacemaker.service.d/b2ct-san.conf", manual=True),
}
# fmt: on


def former_services(site: dict[str, Any]) -> Iterator[Item]:
    """Iterate over what former services and other nodes have left."""
    if site.get("group_names") is not None:
        for name in SERVICES:
            yield from _service(name, site)
    if site.get("nodes") is not None:
        detail = "the login to the management board of a node that has left the site"
        for file in sorted(at("/etc/b2ct/fence").glob("*.json")):
            if file.stem not in site["nodes"]:
                yield Item("fence-device", file.stem, detail, file.unlink)


def _service(name: str, site: dict[str, Any]) -> Iterator[Item]:
    one = SERVICES[name]
    member = one.group in ("all", *site["group_names"])
    if member and all(site.get(switch, True) for switch in one.switches):
        return
    there = at(one.mark).exists() and one.text in read(at(one.mark))
    if there and one.manual:
        how = f"machines or data may depend on it; install the node again, or see {one.mark}"
        yield Item("service", name, "a role that the node has lost", lambda: None, blocked=how)
        return
    if there:
        held = _held(one)
        serves = any(_is("enabled", unit) for unit in one.units) or any(
            at(door).exists() for door in one.doors
        )
        if serves and not held and (one.by_base or not member):
            yield Item("service", name, "it is still switched on", partial(_stop, one), access=True)
        if one.mark not in one.doors:
            detail = "its units and settings; its packages stay"
            yield Item("files", name, detail, partial(_remove_service, name), blocked=held)
    if one.data and (there or at(f"{FORMER}/{name}").exists()) and has_files(one.data):
        yield Item("data", name, f"the files in {one.data}", partial(_remove_data, name), data=True)


def _held(one: Service) -> str:
    """Return why a service must be left alone: to stop it would cause a failover."""
    resources = read(at("/var/lib/pacemaker/cib/cib.xml")) + read(at("/etc/ha.d/haresources"))
    started = set(re.findall(r'(?:type="|b2ct-unit::)([\w-]+)', resources))
    if any(unit.partition(".")[0] in started for unit in one.units):
        return "the failover pair still starts it; remove it from the pair's resources"
    return ""


def _stop(one: Service) -> None:
    """Stop a service. What shows that it is switched on is undone last."""
    for unit in one.units:
        if _is("active", unit) or _is("enabled", unit):
            run("systemctl", "stop", unit)
            run("systemctl", "disable", unit)
    for door in filter(Path.exists, map(at, one.doors)):
        door.write_text("")
        if shutil.which(one.reload[0]):
            run(*one.reload)
        door.unlink()


def _remove_service(name: str) -> None:
    one = SERVICES[name]
    _stop(one)
    if one.data:
        at(FORMER).mkdir(parents=True, exist_ok=True)
        at(f"{FORMER}/{name}").touch()
    for path in (*one.files, one.mark):
        run("rm", "-rf", "--one-file-system", "--", str(at(path)))
    run("systemctl", "daemon-reload")


def _remove_data(name: str) -> None:
    one = SERVICES[name]
    for unit in one.units:
        if _is("active", unit):
            raise RefusedError(f"{unit} is running, and uses these files")
    empty(one.data)
    at(f"{FORMER}/{name}").unlink(missing_ok=True)


def _is(state: str, unit: str) -> bool:
    # `is-enabled` also succeeds for static units and aliases, so its word counts.
    done = subprocess.run(["systemctl", f"is-{state}", unit], capture_output=True, check=False)
    return done.stdout.decode().strip() == state
