"""Clusters and hosts in the fake oned."""

from __future__ import annotations

from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World, check_name, now, stamp

# -- clusters ------------------------------------------------------------------------------------


def cluster_allocate(oned: Any, user: Any, name: str) -> int:
    oned.world.may(user, "CREATE", "cluster")
    check_name(name)
    oned.world.refuse_taken("cluster", name)
    reserved = [["RESERVED_CPU", ""], ["RESERVED_MEM", ""]]
    return oned.world.insert("cluster", None, name, template=reserved)


def cluster_xml(world: World, cluster: Any, extended: bool = True) -> str:
    oid = cluster["id"]
    return (
        f"<CLUSTER><ID>{oid}</ID><NAME>{cluster['name']}</NAME>"
        f"{world.ids('HOSTS', world.members('host', oid))}"
        f"{world.ids('DATASTORES', world.members('datastore', oid))}"
        f"{world.ids('VNETS', world.members('vn', oid))}"
        f"{attrs.to_xml(cluster['template'])}</CLUSTER>"
    )


def cluster_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "ADMIN", "cluster", oid)
    if oid < 100:
        raise RefusalError(
            ACTION, "Cannot delete cluster. System Clusters (ID < 100) cannot be deleted."
        )
    for kind, plural in (("host", "hosts"), ("datastore", "datastores"), ("vn", "vnets")):
        count = len(oned.world.members(kind, oid))
        if count:
            raise RefusalError(
                ACTION,
                f"Cannot delete cluster. Cluster {oid} is not empty, it contains {count} {plural}.",
            )
    oned.world.drop("cluster", oid)
    return oid


def membership_handler(kind: str, add: bool) -> Any:
    """Return the handler that adds a host, datastore or network to a cluster, or removes it."""

    def change(oned: Any, user: Any, cluster_id: int, oid: int) -> int:
        """Add an object to a cluster, or remove it; return the cluster's ID.

        A host is in exactly one cluster, so it moves, and falls back to the default cluster (0)
        when it is removed. Datastores and networks can be in any number of clusters.
        """
        oned.world.get("cluster", cluster_id)
        member = oned.world.get(kind, oid)
        oned.world.may(user, "ADMIN", "cluster", cluster_id)
        if add and kind == "host":
            member["clusters"] = [cluster_id]
        elif add:
            member["clusters"] = sorted({*member["clusters"], cluster_id})
        elif kind == "host":
            member["clusters"] = [0]
        else:
            member["clusters"] = [
                other_id for other_id in member["clusters"] if other_id != cluster_id
            ]
        return cluster_id

    return change


# -- hosts ---------------------------------------------------------------------------------------

#: The capacity of a monitored host: CPU in percent of a core, memory in kB.
HOST_CPU = 800
HOST_MEMORY = 16777216
#: Seconds without monitoring data after which monitord tries to reach a host (monitord.conf).
MONITORING_INTERVAL_HOST = 180


def host_allocate(
    oned: Any, user: Any, name: str, im_mad: str, vm_mad: str, cluster_id: int
) -> int:
    """Implement ``one.host.allocate``; the host is MONITORED after ``host_delay`` seconds."""
    world: World = oned.world
    if cluster_id >= 0:
        world.get("cluster", cluster_id)
    world.may(user, "CREATE", "host")
    check_name(name)
    for value, field_name in ((im_mad, "IM_MAD_NAME"), (vm_mad, "VMM_MAD_NAME")):
        if not value:
            raise RefusalError(INTERNAL, f"{field_name} cannot be empty.")
    world.refuse_taken("host", name)
    template = [["RESERVED_CPU", ""], ["RESERVED_MEM", ""], ["IM_MAD", im_mad], ["VM_MAD", vm_mad]]
    return world.insert(
        "host",
        None,
        name,
        clusters=[max(cluster_id, 0)],
        template=template,
        status=0,
        ready=now() + world.host_delay,
    )


def host_state(host: Any) -> int:
    """Return a host's STATE: 0 (INIT), 2 (MONITORED), 3 (ERROR), 4 (DISABLED) or 8 (OFFLINE).

    ``status`` is the admin's setting: 1 disabled, 2 offline. An enabled host is in INIT until the
    time ``ready``. One that a test marked ``lost``, or whose name starts with ``broken``, then ends
    up in ERROR, but if it was just re-enabled, not before the time ``trusted``.
    """
    if host["status"]:
        return {1: 4, 2: 8}[host["status"]]
    if now() < host["ready"]:
        return 0
    return 3 if _is_unreachable(host) and now() >= host.get("trusted", 0) else 2


def _is_unreachable(host: Any) -> bool:
    """Return whether a test made the host unreachable, by its name or the ``lost`` flag."""
    return bool(host["name"].startswith("broken") or host.get("lost"))


def pci_devices(world: World, host: Any) -> list[dict[str, str]]:
    """Return the PCI devices that a test gave a host, with the VMID using each (-1: free)."""
    devices = [{**device, "VMID": "-1"} for device in host.get("pci", ())]
    for vm in world.live_vms(host["id"]) if devices else ():
        for request in attrs.get_all(vm["machine"], "PCI"):
            for device in devices:
                if device["VMID"] == "-1" and request.items() <= device.items():
                    device["VMID"] = str(vm["id"])
                    break
    return devices


def host_xml(world: World, host: Any, extended: bool = True) -> str:
    """Return a host's XML.

    Only a MONITORED (2) or DISABLED (4) host reports its capacity. A host in ERROR (3) gets a
    monitoring error in its template.
    """
    state = host_state(host)
    template = list(host["template"])
    if state == 3:
        message = (
            f"{stamp()} : Error monitoring Host {host['name']} ({host['id']}): no route to host"
        )
        attrs.put(template, "ERROR", message)
    drivers = (attrs.get(template, "IM_MAD"), attrs.get(template, "VM_MAD"))
    cluster = world.get("cluster", host["clusters"][0])
    cpu, memory = (HOST_CPU, HOST_MEMORY) if state in (2, 4) else (0, 0)
    used_cpu, used_memory = world.load(host["id"])
    vms = world.live_vms(host["id"])
    devices_xml = "".join(attrs.vector_xml("PCI", device) for device in pci_devices(world, host))
    return (
        f"<HOST><ID>{host['id']}</ID><NAME>{host['name']}</NAME><STATE>{state}</STATE>"
        f"<PREV_STATE>{state}</PREV_STATE>{attrs.cdata('IM_MAD', drivers[0])}"
        f"{attrs.cdata('VM_MAD', drivers[1])}<CLUSTER_ID>{cluster['id']}</CLUSTER_ID>"
        f"<CLUSTER>{cluster['name']}</CLUSTER><HOST_SHARE><MEM_USAGE>{used_memory}"
        f"</MEM_USAGE><CPU_USAGE>{used_cpu:g}</CPU_USAGE><TOTAL_MEM>{memory}</TOTAL_MEM>"
        f"<TOTAL_CPU>{cpu}</TOTAL_CPU><MAX_MEM>{memory}</MAX_MEM><MAX_CPU>{cpu}</MAX_CPU>"
        f"<RUNNING_VMS>{len(vms)}</RUNNING_VMS><VMS_THREAD>1</VMS_THREAD>"
        "<DATASTORES><DISK_USAGE>0</DISK_USAGE><FREE_DISK>0</FREE_DISK><MAX_DISK>0</MAX_DISK>"
        "<USED_DISK>0</USED_DISK></DATASTORES>"
        f"<PCI_DEVICES>{devices_xml}</PCI_DEVICES><NUMA_NODES></NUMA_NODES>"
        f"</HOST_SHARE>{world.ids('VMS', (vm['id'] for vm in vms))}{attrs.to_xml(template)}"
        "<MONITORING/></HOST>"
    )


def hostpool_monitoring(oned: Any, user: Any, seconds: int = -1) -> str:
    """Return the latest monitoring record of each host; VMs use all their allocated CPU.

    Each call produces a newer record, even for a disabled host, unless the host is unreachable. For
    an offline host, monitord writes records without values (HostMonitorManager::timer_action).
    """
    records = []
    for host in oned.world.pool("host").values():
        is_offline = host["status"] == 2
        last_measured = host.setdefault("measured", int(now()) - 120)
        if is_offline or not _is_unreachable(host):
            host["measured"] = max(int(now()), last_measured + 1)
        free_cpu_xml = f"<FREE_CPU>{HOST_CPU - oned.world.load(host['id'])[0]:.0f}</FREE_CPU>"
        records.append(
            f"<MONITORING><TIMESTAMP>{host['measured']}</TIMESTAMP><ID>{host['id']}</ID>"
            f"<CAPACITY>{'' if is_offline else free_cpu_xml}</CAPACITY></MONITORING>"
        )
    return f"<MONITORING_DATA>{''.join(records)}</MONITORING_DATA>"


def host_status(oned: Any, user: Any, oid: int, status: int) -> int:
    """Implement ``one.host.status``: enable (0) or disable (1) a host, or set it offline (2).

    A host that goes from disabled to enabled keeps its monitoring data. Otherwise, enabling it or
    setting it offline restarts the wait of ``host_delay`` seconds until it is monitored.
    """
    oned.world.may(user, "ADMIN", "host", oid)
    if status not in (0, 1, 2):
        raise RefusalError(INTERNAL, "Wrong status code")
    host = oned.world.get("host", oid)
    if (host["status"], status) == (1, 0) and now() >= host["ready"]:
        # A re-enabled host shows as MONITORED at once (Host::enable), until monitord's next attempt
        # fails.
        host["trusted"] = now() + MONITORING_INTERVAL_HOST * _is_unreachable(host)
    elif status != 1:
        host["ready"] = now() + oned.world.host_delay
    host["status"] = status
    return oid


def host_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "ADMIN", "host", oid)
    if oned.world.live_vms(oid):
        message = "Cannot delete host. Can not remove a host with running VMs"
        raise RefusalError(ACTION, message)
    oned.world.drop("host", oid)
    return oid
