"""A volume group to back up."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from b2ct.node.packing import script

MIB = 1 << 20
GROUP = "vg-one-0"


class Group:
    """A volume group with extents of 1 MiB, on LUNs that are full of old data."""

    def __init__(self, san, name=GROUP):
        self.name = name
        self.luns = list(san.disks.values())
        with (san.folder / "lvm.conf").open("a") as file:
            file.write("global { activation = 0 }\n")
        for lun in self.luns:
            Path(lun).write_bytes(b"old!" * (8 * MIB))
        self.lvm("vgcreate", "--physicalextentsize=1m", name, *self.luns)

    def lvm(self, *words):
        return subprocess.run(words, check=True, capture_output=True, text=True).stdout

    def create(self, name, *pieces):
        """Create a volume of (LUN, extent, byte) pieces, and return its content."""
        for place, (lun, extent, byte) in enumerate(pieces):
            where = f"{self.luns[lun]}:{extent}"
            if place:
                self.lvm("lvextend", "-l+1", f"{self.name}/{name}", where)
            else:
                self.lvm("lvcreate", "-an", "-Zn", "-l1", "-n", name, self.name, where)
            with Path(self.luns[lun]).open("r+b") as file:
                file.seek((1 + extent) * MIB)
                file.write(byte * MIB)
                os.fsync(file.fileno())
        return b"".join(byte * MIB for _, _, byte in pieces)

    def remove(self, name):
        self.lvm("lvremove", "-y", f"{self.name}/{name}")

    def volumes(self):
        """Return the content of each volume, by the map of the physical volumes."""
        columns = "lv_name,seg_start_pe,pv_name,pvseg_start,pvseg_size"
        report = self.lvm("pvs", "--segments", "--reportformat=json", "-o", columns)
        (rows,) = json.loads(report)["report"][0].values()
        found = {}
        for row in sorted(rows, key=lambda row: int(row["seg_start_pe"])):
            if name := row["lv_name"]:
                data = Path(row["pv_name"]).read_bytes()[(1 + int(row["pvseg_start"])) * MIB :]
                found[name] = found.get(name, b"") + data[: int(row["pvseg_size"]) * MIB]
        return found

    def program(self, verb, given):
        argv = [sys.executable, "-ISc", script("volumes"), verb, self.name]
        return subprocess.run(argv, input=given, capture_output=True, check=False)
