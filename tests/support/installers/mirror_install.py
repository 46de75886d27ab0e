"""A server with several disks that is installed in QEMU."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from b2ct.image.build import ensure_image
from b2ct.image.recipe import system_recipe
from b2ct.load import load_site
from iso_builder.progress import silent
from tests.boot.installer import digest
from tests.boot.qemu import Drive, Firmware, Machine, MachineSpec, free_port
from tests.boot.ssh import Ssh
from tests.support.installers.image_install import STORE, make_key, site_text
from tests.support.installers.vm_install import machine_spec

#: The disks by their serial numbers, with their sizes in MiB. site.yml does not choose OTHER.
DISKS = {
    "OTHER": 64,
    **dict.fromkeys(("SYS0", "SYS1"), 6200),
    **dict.fromkeys(("DATA0", "DATA1"), 600),
    **dict.fromkeys(("WORK0", "WORK1", "WORK2"), 450),
}
HARDWARE = """\
disk: {raid: 1, rule: {min_size: 6GiB}, count: 2, erase: b2ct}
disks:
  data: {raid: 1, rule: {min_size: 590MiB, max_size: 1GiB}, count: 2, erase: b2ct}
  work: {raid: 5, rule: {min_size: 440MiB, max_size: 499MiB}, count: 3, erase: b2ct}
volumes:
  root: {size: 4GiB, mount: /}
  images: {disk: data, purpose: datastore, size: 200MiB, mount: /var/lib/one, keep: true}
  work: {disk: work, purpose: data, size: 100MiB, mount: /srv/work, options: [noatime, noexec]}
"""
LIMIT_S = 1800
READY = "server1 is ready"


def prepare(folder: Path, public_key: str, hardware: str = HARDWARE, **settings: object) -> Path:
    """Write the site with this hardware for server1, and return its key."""
    data = yaml.safe_load(site_text("https://mirror.example", public_key, other="control"))
    data["nodes"]["server1"] |= yaml.safe_load(hardware)
    other = data["nodes"].pop("server2")
    if "raid" not in hardware:
        # With a RAID somewhere, the site has the same system image.
        other["disk"] = {"raid": 1, "members": [{"serial": "A"}, {"serial": "B"}]}
        data["nodes"]["server2"] = other
    data["install"] |= settings
    (folder / "site.yml").write_text(yaml.safe_dump(data))
    site = load_site(folder / "site.yml")
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("B2CT_BASE_DIR", str(STORE))
        image = ensure_image(system_recipe(site, site.releases[0], services=False), silent)
    return make_key(site, (image,), folder / "key.img").out


@dataclasses.dataclass(frozen=True)
class Server:
    """A server with slots for SCSI disks, which are files in its folder."""

    folder: Path
    firmware: Firmware

    def blank(self, serial: str, mib: int) -> None:
        with (self.folder / serial).open("wb") as file:
            file.truncate(mib << 20)

    def spec(
        self, name: str, disks: Sequence[str], key: Path | None = None, port: int | None = None
    ) -> MachineSpec:
        extra = ["-device", "virtio-scsi-pci,id=slots"]
        for number, serial in enumerate(disks, 1):
            file = "format=raw,cache=unsafe,discard=unmap,detect-zeroes=unmap"
            extra += ["-drive", f"if=none,id={serial},{file},file={self.folder / serial}"]
            disk = f"scsi-hd,bus=slots.0,drive={serial},serial={serial},device_id={serial}"
            # The firmware may try only the first disk that it can read.
            starts = f",bootindex={number}" if serial.startswith("SYS") else ""
            extra += ["-device", disk + starts]
        plain = machine_spec(name, (Drive(key, "usb", boot=True),) if key else (), port)
        variables = self.folder / "efi-variables.fd"
        cards = tuple(dataclasses.replace(card, restrict=True) for card in plain.networks)
        return dataclasses.replace(
            plain,
            firmware=self.firmware,
            efi_variables=variables,
            networks=cards,
            extra=tuple(extra),
        )

    def install(self, key: Path, name: str, until: str = READY) -> str:
        """Run the key until a message, cut the power unless it is the last; return the console."""
        before = digest(self.folder / "OTHER")
        with Machine(self.spec(name, tuple(DISKS), key), self.folder) as machine:
            seen = machine.wait_for(rf"b2ct: {until}|\*\*\* .*[\s\S]*Press Enter", limit_s=LIMIT_S)
            assert until in seen[0], seen[0]
            if until == READY:
                machine.wait_exit(limit_s=LIMIT_S)
        assert digest(self.folder / "OTHER") == before, "the other disk was changed"
        return machine.console

    @contextmanager
    def running(self, name: str, disks: Sequence[str], site: Path) -> Iterator[tuple[Machine, Ssh]]:
        """Start it with these disks, and tell b2ct where its ssh is."""
        port = free_port()
        login = {
            "ansible_host": "127.0.0.1",
            "ansible_port": port,
            "ansible_user": "ada",
            "ansible_ssh_private_key_file": str(site / "id"),
            "ansible_ssh_common_args": "-o UserKnownHostsFile=/dev/null -o LogLevel=ERROR",
            "ansible_host_key_checking": False,
            "ansible_timeout": 60,
        }
        (site / "host_vars").mkdir(exist_ok=True)
        (site / "host_vars/server1.yml").write_text(json.dumps(login))
        ssh = Ssh(site / "id", port)
        with Machine(self.spec(name, disks, port=port), self.folder) as machine:
            # Only the first card leads to the host.
            machine.qmp("set_link", name="net1", up=False)
            ssh.wait(machine, LIMIT_S)
            yield machine, ssh

    def plug(self, machine: Machine, serial: str, mib: int) -> None:
        """Put a new disk into the running server."""
        self.blank(serial, mib)
        file = {"driver": "file", "filename": str(self.folder / serial), "discard": "unmap"}
        options = {"node-name": serial, "detect-zeroes": "unmap", "cache": {"no-flush": True}}
        machine.qmp("blockdev-add", driver="raw", file=file, discard="unmap", **options)
        names = {"drive": serial, "serial": serial, "device_id": serial}
        machine.qmp("device_add", driver="scsi-hd", bus="slots.0", **names)
