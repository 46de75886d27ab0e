"""Put hosts and VMs into the fake oned, in the state that a test needs."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from . import attributes as attrs
from . import lifecycle, things, vms
from .server import Oned

_STATE_PAIRS = {"running": (3, 3), "off": (8, 0), "suspended": (5, 0), "unknown": (3, 16),
                "failed": (3, 36), "backup": (3, 69), "undeployed": (9, 0)}  # fmt: skip


class OnedStage:
    """Sets up hosts and VMs directly in the fake oned. Each host has 8 CPUs and 16 GiB."""

    def __init__(self, oned: Oned, *hosts: str) -> None:
        self.oned = oned
        self.world = oned.world
        self.admin = self.world.get("user", 0)
        for name in hosts:
            things.host_allocate(oned, self.admin, name, "kvm", "kvm", -1)

    def host(self, name: str) -> Any:
        return self.world.named("host", name)

    def add_vm(self, host: str, gib: float = 1, extra_template: str = "", state: str = "running",
               **behaviour: Any) -> int:  # fmt: skip
        """Create a VM on a host in the given state, and return its ID.

        ``gib`` is its memory, and ``extra_template`` holds further template attributes.
        ``behaviour`` are ``VmBehaviour`` fields, which script the duration and failure of the VM's
        later steps.
        """
        template_text = f"CPU=0.1\nMEMORY={int(gib * 1024)}\n{extra_template}"
        with self.oned._lock:
            vm_id = vms.vm_allocate(self.oned, self.admin, template_text)
            vm = self.world.get("vm", vm_id)
            time_keys = (
                "STIME",
                "ETIME",
                "PSTIME",
                "PETIME",
                "RSTIME",
                "RETIME",
                "ESTIME",
                "EETIME",
            )
            placement = {"HOSTNAME": host, "HID": self.host(host)["id"], "CID": 0, "DS_ID": 0}
            drivers = {"VM_MAD": "kvm", "TM_MAD": "local", "SEQ": 0, "ACTION": 0}
            vm["history"] = [dict.fromkeys(time_keys, 0) | placement | drivers]
            vm["state"], vm["lcm"] = _STATE_PAIRS[state]
            vm["fate"] = asdict(lifecycle.VmBehaviour(**behaviour))
            vm["due"] = None
        return vm_id

    def group(self, *roles: dict[str, Any], **rules: str) -> None:
        """Add a VM group; lists of IDs in its roles are joined with commas, as in oned.

        ``rules`` become the group's template attributes, such as AFFINED or ANTI_AFFINED.
        """
        role_attributes = [
            {
                key: ",".join(map(str, value)) if isinstance(value, list) else value
                for key, value in role.items()
            }
            for role in roles
        ]
        self.world.insert(
            "vmgroup", self.admin, "group", roles=role_attributes, template=[*rules.items()]
        )

    def share_disks(self) -> None:
        """Mark the system datastore as shared between the hosts."""
        attrs.put(self.world.get("datastore", 0)["template"], "SHARED", "YES")

    def set_drivers(self, vm_id: int, system_driver: str, *disk_drivers: str) -> None:
        """Set the TM_MAD of a VM's system datastore, and add a disk for each disk driver."""
        vm = self.world.get("vm", vm_id)
        vm["history"][-1]["TM_MAD"] = system_driver
        for disk_id, driver in enumerate(disk_drivers):
            vm["machine"].append(["DISK", {"DISK_ID": str(disk_id), "TM_MAD": driver, "SIZE": "1"}])

    def vm_placements(self) -> dict[int, tuple[str, str]]:
        """Return ``(host name, state name)`` by VM ID for every VM that is not terminated."""
        with self.oned._lock:
            return {
                vm["id"]: (vm["history"][-1]["HOSTNAME"], lifecycle.state_name(vm))
                for vm in self.world.live_vms()
            }

    def host_statuses(self) -> dict[str, int]:
        """Return the status by name of each host that is disabled (1) or offline (2)."""
        return {
            host["name"]: host["status"]
            for host in self.world.pool("host").values()
            if host["status"]
        }
