"""A volume group to back up."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from b2ct.shared.node.packing import script

MIB = 1 << 20
GROUP = "vg-one-0"


class VolumeGroup:
    """A volume group with 1 MiB extents, on LUNs that are filled with stale data."""

    def __init__(self, san, name=GROUP):
        self.name = name
        self.luns = list(san.disks.values())
        with (san.folder / "lvm.conf").open("a") as file:
            file.write("global { activation = 0 }\n")
        for lun in self.luns:
            Path(lun).write_bytes(b"old!" * (8 * MIB))
        self.lvm("vgcreate", "--physicalextentsize=1m", name, *self.luns)

    def lvm(self, *argv):
        return subprocess.run(argv, check=True, capture_output=True, text=True).stdout

    def create(self, name, *pieces):
        """Create a logical volume from chosen 1 MiB extents, and return its content.

        Each piece is ``(LUN index, extent number, fill byte)``. The volume is never activated, so
        the data is written straight to the LUN, whose extents start after 1 MiB of LVM metadata.
        """
        for index, (lun, extent, byte) in enumerate(pieces):
            physical_extent = f"{self.luns[lun]}:{extent}"
            if index:
                self.lvm("lvextend", "-l+1", f"{self.name}/{name}", physical_extent)
            else:
                self.lvm("lvcreate", "-an", "-Zn", "-l1", "-n", name, self.name, physical_extent)
            with Path(self.luns[lun]).open("r+b") as file:
                file.seek((1 + extent) * MIB)
                file.write(byte * MIB)
                os.fsync(file.fileno())
        return b"".join(byte * MIB for _, _, byte in pieces)

    def remove(self, name):
        self.lvm("lvremove", "-y", f"{self.name}/{name}")

    def volumes(self):
        """Return each volume's content by name, read from the LUNs through the extent map."""
        columns = "lv_name,seg_start_pe,pv_name,pvseg_start,pvseg_size"
        report = self.lvm("pvs", "--segments", "--reportformat=json", "-o", columns)
        (rows,) = json.loads(report)["report"][0].values()
        contents = {}
        for row in sorted(rows, key=lambda row: int(row["seg_start_pe"])):
            if name := row["lv_name"]:
                data = Path(row["pv_name"]).read_bytes()[(1 + int(row["pvseg_start"])) * MIB :]
                contents[name] = contents.get(name, b"") + data[: int(row["pvseg_size"]) * MIB]
        return contents

    def program(self, verb, stdin):
        """Run the node program ``volumes`` with a verb on this volume group."""
        argv = [sys.executable, "-ISc", script("volumes"), verb, self.name]
        return subprocess.run(argv, input=stdin, capture_output=True, check=False)
