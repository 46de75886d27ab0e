"""Put hosts and machines into a double of oned, in the state that a test needs."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from . import attributes as at
from . import lifecycle, things
from . import vms as machines
from .server import Oned

_STATES = {"running": (3, 3), "off": (8, 0), "suspended": (5, 0), "unknown": (3, 16),
           "failed": (3, 36), "backup": (3, 69), "undeployed": (9, 0)}  # fmt: skip


class Stage:
    """Hosts have 8 processors and 16 GiB."""

    def __init__(self, oned: Oned, *hosts: str) -> None:
        self.oned = oned
        self.world = oned.world
        self.admin = self.world.get("user", 0)
        for name in hosts:
            things.host_allocate(oned, self.admin, name, "kvm", "kvm", -1)

    def host(self, name: str) -> Any:
        return self.world.named("host", name)

    def machine(self, host: str, gib: float = 1, more: str = "", state: str = "running",
                **fate: Any) -> int:  # fmt: skip
        """Put a machine on a host; ``more`` are attributes of its template."""
        text = f"CPU=0.1\nMEMORY={int(gib * 1024)}\n{more}"
        with self.oned._lock:
            number = machines.vm_allocate(self.oned, self.admin, text)
            one = self.world.get("vm", number)
            times = ("STIME", "ETIME", "PSTIME", "PETIME", "RSTIME", "RETIME", "ESTIME", "EETIME")
            place = {"HOSTNAME": host, "HID": self.host(host)["id"], "CID": 0, "DS_ID": 0}
            drivers = {"VM_MAD": "kvm", "TM_MAD": "local", "SEQ": 0, "ACTION": 0}
            one["history"] = [dict.fromkeys(times, 0) | place | drivers]
            one["state"], one["lcm"] = _STATES[state]
            one["fate"] = asdict(lifecycle.Fate(**fate))
            one["due"] = None
        return number

    def group(self, *roles: dict[str, Any], **rules: str) -> None:
        """Add a VM group; lists of IDs are written as oned does."""
        texts = [
            {key: ",".join(map(str, it)) if isinstance(it, list) else it for key, it in one.items()}
            for one in roles
        ]
        self.world.insert("vmgroup", self.admin, "group", roles=texts, template=[*rules.items()])

    def share_disks(self) -> None:
        at.put(self.world.get("datastore", 0)["template"], "SHARED", "YES")

    def set_drivers(self, number: int, system: str, *disks: str) -> None:
        """Give a VM the driver of its system datastore, and a disk for each further driver."""
        vm = self.world.get("vm", number)
        vm["history"][-1]["TM_MAD"] = system
        for disk_id, driver in enumerate(disks):
            vm["machine"].append(["DISK", {"DISK_ID": str(disk_id), "TM_MAD": driver, "SIZE": "1"}])

    def places(self) -> dict[int, tuple[str, str]]:
        """Return host and state of each machine that is not terminated."""
        with self.oned._lock:
            return {
                one["id"]: (one["history"][-1]["HOSTNAME"], lifecycle.state_name(one))
                for one in self.world.live_vms()
            }

    def statuses(self) -> dict[str, int]:
        """Return the hosts that are disabled (1) or offline (2)."""
        return {
            one["name"]: one["status"] for one in self.world.pool("host").values() if one["status"]
        }
