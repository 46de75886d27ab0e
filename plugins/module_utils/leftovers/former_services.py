"""Finds and removes leftovers of services that no longer belong on a node."""

from __future__ import annotations

import re
import shutil
import subprocess
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from functools import partial
from typing import Any

from .node import (
    Item,
    RefusedError,
    delete,
    edit_file,
    empty_folder,
    has_files,
    node_glob,
    node_path,
    read_text,
    run,
)
from .services import HARESOURCES, ONEADMIN_KEYS, PER_NAME_FILES, SERVICES, UNITS, Service

#: One marker file for each removed service whose data still exist.
FORMER_SERVICES_DIR = "/var/lib/b2ct/former"


def former_services(site: dict[str, Any]) -> Iterator[Item]:
    """Yield leftovers of former services, HA resources, nodes, certificates and the like.

    ``site`` has the node's variables; ``pair_units`` are the units that the HA pair should start.
    While the removal of any service is blocked, certificates are kept too, because that service may
    still use them.
    """
    cluster_units = _cluster_units()
    pair_units = site.get("pair_units")
    # Stopping one of these units would cause a failover, or the HA pair would restart it.
    protected = {
        unit
        for unit, resource in cluster_units.items()
        if not resource or pair_units is None or unit in pair_units
    }
    protected |= set(pair_units or ())
    for unit in sorted(cluster_units.keys() - protected):
        stop = partial(_stop_unit, unit)
        yield Item("resource", unit, "the failover pair still starts it", stop, access=True)
    leftovers: list[Item] = []
    if site.get("group_names") is not None:
        for name in SERVICES:
            leftovers += _service_leftovers(name, site, protected)
    yield from leftovers
    # Folders that are never deleted are always blocked, so they do not show that a service is in
    # use.
    services_in_use = (item.name for item in leftovers if item.blocked and item.kind != "folders")
    in_use_reason = next((f"{name} may still use it" for name in services_in_use), "")
    yield from _per_name_leftovers(site, in_use_reason)


def _per_name_leftovers(site: dict[str, Any], in_use_reason: str) -> Iterator[Item]:
    """Yield the files whose name the node's variables no longer list."""
    for entry in PER_NAME_FILES:
        for file in node_glob(entry.files[-1]) if entry.variable in site else ():
            name = str(file).removesuffix(entry.files[-1].partition("*")[2]).rpartition("/")[2]
            if name not in site[entry.variable] and re.search(entry.text, read_text(file)):
                remove = partial(
                    delete, [node_path(path.replace("*", name)) for path in entry.files]
                )
                blocked = in_use_reason if entry.kind == "certificate" else entry.blocked
                yield Item(entry.kind, name, entry.detail, remove, blocked=blocked)


def _service_leftovers(name: str, site: dict[str, Any], protected: set[str]) -> Iterator[Item]:
    """Yield a service's leftovers (units, files, data), unless it belongs on this node.

    Its marker file shows that b2ct installed it. After the removal, a file in
    ``FORMER_SERVICES_DIR`` shows that its data may remain. ``protected`` are the units that a
    cluster starts, and that must not be stopped.
    """
    service = SERVICES[name]
    is_member = service.has_member(site["group_names"])
    if is_member and service.is_switched_on(site):
        return
    is_installed = any(
        service.marker_text in read_text(marker) for marker in node_glob(service.marker)
    )
    if not is_installed and not node_path(f"{FORMER_SERVICES_DIR}/{name}").exists():
        return
    item = partial(Item, name=name, blocked=_blocking_reason(service, protected))
    if is_installed and not service.by_prune and (service.by_base or not is_member):
        is_enabled = any(
            _unit_is("enabled", unit) or unit in _cluster_units() for unit in service.units
        )
        if is_enabled or service.keys_block or node_glob(*service.live_configs):
            stop = partial(_stop_service, name)
            yield item("service", detail="it is still switched on", remove=stop, access=True)
    if is_installed and service.marker not in (*service.live_configs, ONEADMIN_KEYS):
        detail = "its units and settings; its packages stay"
        yield item("files", detail=detail, remove=partial(_remove_service, name))
    if service.data and has_files(service.data):
        detail = f"the files in {service.data}"
        remove = partial(_remove_data, name, is_front_end="control" in site["group_names"])
        yield item("data", detail=detail, remove=remove, data=True)
    if kept := ", ".join(filter(has_files, service.kept_dirs)):
        reason = "other nodes may use them, or they are the last copy; delete them by hand"
        yield Item("folders", name, f"the files in {kept}", lambda: None, data=True, blocked=reason)


def _blocking_reason(service: Service, protected: set[str]) -> str:
    """Return why a service must not be removed now, or an empty string.

    Either a cluster starts one of its units (``protected``), or one of its ``busy_checks`` shows
    that it is in use.
    """
    if units := ", ".join(sorted(protected.intersection(service.units))):
        return f"a cluster starts {units}; remove that from ha.units, or stop the cluster here"
    for files, pattern, reason in service.busy_checks:
        argv = ["grep", "-qsE", "-e", pattern, "/dev/null", *map(str, node_glob(files))]
        if subprocess.run(argv, check=False).returncode == 0:
            return reason
    return ""


def _cluster_units() -> dict[str, str]:
    """Map each unit that Heartbeat or Pacemaker starts here to its cluster resource.

    The value is the Pacemaker resource ID or the path of haresources; it is empty if b2ct did not
    add the unit.
    """
    resources = {}
    if (text := read_text(node_path(HARESOURCES))) and _is_active_or_enabled("heartbeat.service"):
        resources = dict.fromkeys(re.findall(r"b2ct-unit::(\S+)", text), HARESOURCES)
    if (text := read_text(node_path("/var/lib/pacemaker/cib/cib.xml"))) and _is_active_or_enabled(
        "pacemaker.service"
    ):
        for primitive in ET.fromstring(text).iter("primitive"):  # noqa: S314 - Pacemaker's own
            unit = primitive.get("type", "")
            name = primitive.get("id", "")
            unit += "" if unit.endswith((".socket", ".timer")) else ".service"
            resources[unit] = name if name.startswith("b2ct-unit-") else ""
    return resources


def _stop_unit(unit: str) -> None:
    """Stop and disable a unit without causing a failover.

    Pacemaker would see the stop as a failure, so its resource is deleted first. Heartbeat does not
    monitor units.
    """
    resource = _cluster_units().get(unit)
    if resource and resource != HARESOURCES and _unit_is("active", "pacemaker.service"):
        run("cibadmin", "--delete", "--xml-text", f'<primitive id="{resource}"/>')
    if _is_active_or_enabled(unit):
        run("systemctl", "stop", unit)
        run("systemctl", "disable", unit)
    if resource == HARESOURCES:
        edit_file(
            node_path(HARESOURCES),
            partial(re.sub, rf"[\s\\]+b2ct-unit::{re.escape(unit)}(?!\S)", ""),
        )


def _stop_service(name: str) -> None:
    """Stop and disable a service's units, and remove its SSH keys and live configuration.

    What shows the service as enabled is undone last, so an interrupted run finds it again. For that
    reason a configuration file is first emptied, and deleted only after the reload.
    """
    service = SERVICES[name]
    if service.data or service.kept_dirs:
        node_path(FORMER_SERVICES_DIR).mkdir(parents=True, exist_ok=True)
        node_path(f"{FORMER_SERVICES_DIR}/{name}").touch()
    for unit in service.units:
        _stop_unit(unit)
        # systemd keeps a failure even without the unit's file, and b2ct verify would report it.
        service_unit = f"{unit.rpartition('.')[0]}.service"
        if _unit_is("failed", service_unit):
            run("systemctl", "reset-failed", service_unit)
    if service.keys_block and service.keys_block in read_text(node_path(ONEADMIN_KEYS)):
        edit_file(
            node_path(ONEADMIN_KEYS),
            partial(
                re.sub, rf"(?s)# BEGIN {service.keys_block}.*?# END {service.keys_block}[^\n]*.", ""
            ),
        )
    for config in node_glob(*service.live_configs):
        config.write_text("")
        if service.reload and shutil.which(service.reload[0]):
            run(*service.reload)
        config.unlink()


def _remove_service(name: str) -> None:
    """Stop a service, and delete its units and settings.

    The marker file, which shows that b2ct installed the service, is deleted last. So an interrupted
    run finds the service again.
    """
    service = SERVICES[name]
    _stop_service(name)
    unit_files = [
        f"{UNITS}/{unit.rpartition('.')[0]}.*" for unit in service.units if unit[:5] == "b2ct-"
    ]
    paths = node_glob(
        *service.files, *unit_files, *(f"{UNITS}/{unit}.d/b2ct*.conf" for unit in service.units)
    )
    markers = node_glob(service.marker)
    delete([*(path for path in paths if path not in markers), *markers])
    run("systemctl", "daemon-reload")


def _remove_data(name: str, *, is_front_end: bool) -> None:
    """Delete a stopped service's data, after unregistering them from oned if necessary."""
    service = SERVICES[name]
    for unit in service.units:
        if _unit_is("active", unit):
            raise RefusedError(f"{unit} is running, and uses these files")
    if service.unregister and _unit_is("active", "opennebula.service"):
        run(*service.unregister)
    elif service.unregister and is_front_end:
        raise RefusedError(
            "oned does not run here, and would keep its records of these files; start it first."
            " On a standby, delete the files by hand once the active front-end is pruned"
        )
    empty_folder(service.data)
    if not service.kept_dirs:
        node_path(f"{FORMER_SERVICES_DIR}/{name}").unlink(missing_ok=True)


def _is_active_or_enabled(unit: str) -> bool:
    return _unit_is("active", unit) or _unit_is("enabled", unit)


def _unit_is(state: str, unit: str) -> bool:
    """Return whether systemd reports a unit as ``active``, ``enabled`` or ``failed``."""
    # Compare the output: `is-enabled` also exits with 0 for static units and aliases.
    result = subprocess.run(["systemctl", f"is-{state}", unit], capture_output=True, check=False)
    return result.stdout.decode().strip() == state
