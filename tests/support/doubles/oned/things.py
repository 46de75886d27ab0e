"""Clusters and hosts."""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import ACTION, INTERNAL, RefusalError, World, check_name, now, stamp

# -- clusters ------------------------------------------------------------------------------------


def cluster_allocate(oned: Any, user: Any, name: str) -> int:
    oned.world.may(user, "CREATE", "cluster")
    check_name(name)
    oned.world.refuse_taken("cluster", name)
    reserved = [["RESERVED_CPU", ""], ["RESERVED_MEM", ""]]
    return oned.world.insert("cluster", None, name, template=reserved)


def cluster_xml(world: World, one: Any, extended: bool = True) -> str:
    oid = one["id"]
    return (
        f"<CLUSTER><ID>{oid}</ID><NAME>{one['name']}</NAME>"
        f"{world.ids('HOSTS', world.members('host', oid))}"
        f"{world.ids('DATASTORES', world.members('datastore', oid))}"
        f"{world.ids('VNETS', world.members('vn', oid))}{at.to_xml(one['template'])}</CLUSTER>"
    )


def cluster_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "ADMIN", "cluster", oid)
    if oid < 100:
        raise RefusalError(
            ACTION, "Cannot delete cluster. System Clusters (ID < 100) cannot be deleted."
        )
    for kind, word in (("host", "hosts"), ("datastore", "datastores"), ("vn", "vnets")):
        count = len(oned.world.members(kind, oid))
        if count:
            raise RefusalError(
                ACTION,
                f"Cannot delete cluster. Cluster {oid} is not empty, it contains {count} {word}.",
            )
    oned.world.drop("cluster", oid)
    return oid


def cluster_member(kind: str, add: bool) -> Any:
    """Give ``one.cluster.addhost`` and its like."""

    def change(oned: Any, user: Any, cluster: int, oid: int) -> int:
        oned.world.get("cluster", cluster)
        one = oned.world.get(kind, oid)
        oned.world.may(user, "ADMIN", "cluster", cluster)
        if add and kind == "host":
            one["clusters"] = [cluster]
        elif add:
            one["clusters"] = sorted({*one["clusters"], cluster})
        elif kind == "host":
            one["clusters"] = [0]
        else:
            one["clusters"] = [c for c in one["clusters"] if c != cluster]
        return cluster

    return change


# -- hosts ---------------------------------------------------------------------------------------

#: What a monitored host has, in percent of a CPU and in kB.
HOST_CPU = 800
HOST_MEMORY = 16777216
#: Seconds of silence after which monitord tries to reach a host (monitord.conf).
MONITORING_INTERVAL_HOST = 180


def host_allocate(oned: Any, user: Any, name: str, im: str, vm: str, cluster: int) -> int:
    world: World = oned.world
    if cluster >= 0:
        world.get("cluster", cluster)
    world.may(user, "CREATE", "host")
    check_name(name)
    for value, word in ((im, "IM_MAD_NAME"), (vm, "VMM_MAD_NAME")):
        if not value:
            raise RefusalError(INTERNAL, f"{word} cannot be empty.")
    world.refuse_taken("host", name)
    template = [["RESERVED_CPU", ""], ["RESERVED_MEM", ""], ["IM_MAD", im], ["VM_MAD", vm]]
    return world.insert(
        "host",
        None,
        name,
        clusters=[max(cluster, 0)],
        template=template,
        status=0,
        ready=now() + world.host_delay,
    )


def host_state(one: Any) -> int:
    """Give the state, which changes by itself. A host whose name begins with broken fails."""
    if one["status"]:
        return {1: 4, 2: 8}[one["status"]]
    if now() < one["ready"]:
        return 0
    return 3 if _is_out_of_reach(one) and now() >= one.get("trusted", 0) else 2


def _is_out_of_reach(one: Any) -> bool:
    return bool(one["name"].startswith("broken") or one.get("lost"))


def pci_devices(world: World, one: Any) -> list[dict[str, str]]:
    """Give the devices that a test has put into a host, each with the machine that has it."""
    devices = [{**device, "VMID": "-1"} for device in one.get("pci", ())]
    for machine in world.live_vms(one["id"]) if devices else ():
        for wanted in at.get_all(machine["machine"], "PCI"):
            for device in devices:
                if device["VMID"] == "-1" and wanted.items() <= device.items():
                    device["VMID"] = str(machine["id"])
                    break
    return devices


def host_xml(world: World, one: Any, extended: bool = True) -> str:
    state = host_state(one)
    template = list(one["template"])
    if state == 3:
        words = f"{stamp()} : Error monitoring Host {one['name']} ({one['id']}): no route to host"
        at.put(template, "ERROR", words)
    mads = (at.get(template, "IM_MAD"), at.get(template, "VM_MAD"))
    cluster = world.get("cluster", one["clusters"][0])
    cpu, memory = (HOST_CPU, HOST_MEMORY) if state in (2, 4) else (0, 0)
    used_cpu, used_memory = world.load(one["id"])
    machines = world.live_vms(one["id"])
    devices = "".join(at.vector_xml("PCI", device) for device in pci_devices(world, one))
    return (
        f"<HOST><ID>{one['id']}</ID><NAME>{one['name']}</NAME><STATE>{state}</STATE>"
        f"<PREV_STATE>{state}</PREV_STATE>{at.cdata('IM_MAD', mads[0])}"
        f"{at.cdata('VM_MAD', mads[1])}<CLUSTER_ID>{cluster['id']}</CLUSTER_ID>"
        f"<CLUSTER>{cluster['name']}</CLUSTER><HOST_SHARE><MEM_USAGE>{used_memory}"
        f"</MEM_USAGE><CPU_USAGE>{used_cpu:g}</CPU_USAGE><TOTAL_MEM>{memory}</TOTAL_MEM>"
        f"<TOTAL_CPU>{cpu}</TOTAL_CPU><MAX_MEM>{memory}</MAX_MEM><MAX_CPU>{cpu}</MAX_CPU>"
        f"<RUNNING_VMS>{len(machines)}</RUNNING_VMS><VMS_THREAD>1</VMS_THREAD>"
        "<DATASTORES><DISK_USAGE>0</DISK_USAGE><FREE_DISK>0</FREE_DISK><MAX_DISK>0</MAX_DISK>"
        "<USED_DISK>0</USED_DISK></DATASTORES>"
        f"<PCI_DEVICES>{devices}</PCI_DEVICES><NUMA_NODES></NUMA_NODES>"
        f"</HOST_SHARE>{world.ids('VMS', (vm['id'] for vm in machines))}{at.to_xml(template)}"
        "<MONITORING/></HOST>"
    )


def hostpool_monitoring(oned: Any, user: Any, seconds: int = -1) -> str:
    """Give the last measurement of each host; its machines use all that they were given.

    Each call finds a new one, also of a disabled host, unless the host is out of reach. For an
    offline host, monitord writes records without values (HostMonitorManager::timer_action).
    """
    records = []
    for one in oned.world.pool("host").values():
        is_offline = one["status"] == 2
        last = one.setdefault("measured", int(now()) - 120)
        if is_offline or not _is_out_of_reach(one):
            one["measured"] = max(int(now()), last + 1)
        free = f"<FREE_CPU>{HOST_CPU - oned.world.load(one['id'])[0]:.0f}</FREE_CPU>"
        records.append(
            f"<MONITORING><TIMESTAMP>{one['measured']}</TIMESTAMP><ID>{one['id']}</ID>"
            f"<CAPACITY>{'' if is_offline else free}</CAPACITY></MONITORING>"
        )
    return f"<MONITORING_DATA>{''.join(records)}</MONITORING_DATA>"


def host_status(oned: Any, user: Any, oid: int, status: int) -> int:
    oned.world.may(user, "ADMIN", "host", oid)
    if status not in (0, 1, 2):
        raise RefusalError(INTERNAL, "Wrong status code")
    one = oned.world.get("host", oid)
    if (one["status"], status) == (1, 0) and now() >= one["ready"]:
        # It is shown as monitored at once (Host::enable), until monitord's next attempt fails.
        one["trusted"] = now() + MONITORING_INTERVAL_HOST * _is_out_of_reach(one)
    elif status != 1:
        one["ready"] = now() + oned.world.host_delay
    one["status"] = status
    return oid


def host_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "ADMIN", "host", oid)
    if oned.world.live_vms(oid):
        words = "Cannot delete host. Can not remove a host with running VMs"
        raise RefusalError(ACTION, words)
    oned.world.drop("host", oid)
    return oid
