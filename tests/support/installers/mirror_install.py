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
from tests.boot.installer import sparse_file_digest
from tests.boot.qemu import Drive, Firmware, QemuVm, VmSpec, free_port
from tests.boot.ssh import Ssh
from tests.support.installers.image_install import IMAGE_STORE, make_usb_key, site_text
from tests.support.installers.vm_install import server_spec

#: Disk sizes in MiB by serial number. No rule in site.yml selects the disk OTHER.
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
READY_MESSAGE = "server1 is ready"


def prepare_usb_key(
    folder: Path, public_key: str, hardware: str = HARDWARE, **install_settings: object
) -> Path:
    """Write a site with this hardware for server1; build its USB key and return the path.

    ``hardware`` is YAML with server1's disks and volumes. server2 stays in the site only if server1
    has no RAID.
    """
    site_data = yaml.safe_load(site_text("https://mirror.example", public_key, other="control"))
    site_data["nodes"]["server1"] |= yaml.safe_load(hardware)
    second_server = site_data["nodes"].pop("server2")
    if "raid" not in hardware:
        # Keep a RAID on some node, so that the site needs the same system image.
        second_server["disk"] = {"raid": 1, "members": [{"serial": "A"}, {"serial": "B"}]}
        site_data["nodes"]["server2"] = second_server
    site_data["install"] |= install_settings
    (folder / "site.yml").write_text(yaml.safe_dump(site_data))
    site = load_site(folder / "site.yml")
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
        image = ensure_image(system_recipe(site, site.releases[0], services=False), silent)
    return make_usb_key(site, (image,), folder / "key.img").out


@dataclasses.dataclass(frozen=True)
class MultiDiskServer:
    """A QEMU server with SCSI slots; its disks are files in its folder."""

    folder: Path
    firmware: Firmware

    def create_blank_disk(self, serial: str, mib: int) -> None:
        with (self.folder / serial).open("wb") as file:
            file.truncate(mib << 20)

    def spec(
        self,
        name: str,
        disks: Sequence[str],
        usb_key: Path | None = None,
        ssh_port: int | None = None,
    ) -> VmSpec:
        """Return the QEMU specification with these disks, and the USB key if there is any."""
        qemu_args = ["-device", "virtio-scsi-pci,id=slots"]
        for boot_index, serial in enumerate(disks, 1):
            drive_options = "format=raw,cache=unsafe,discard=unmap,detect-zeroes=unmap"
            qemu_args += [
                "-drive",
                f"if=none,id={serial},{drive_options},file={self.folder / serial}",
            ]
            device = f"scsi-hd,bus=slots.0,drive={serial},serial={serial},device_id={serial}"
            # Give each system disk a boot index: the firmware may try only the first readable disk.
            boot_option = f",bootindex={boot_index}" if serial.startswith("SYS") else ""
            qemu_args += ["-device", device + boot_option]
        base_spec = server_spec(
            name, (Drive(usb_key, "usb", boot=True),) if usb_key else (), ssh_port
        )
        efi_variables = self.folder / "efi-variables.fd"
        nics = tuple(dataclasses.replace(nic, restrict=True) for nic in base_spec.networks)
        return dataclasses.replace(
            base_spec,
            firmware=self.firmware,
            efi_variables=efi_variables,
            networks=nics,
            extra=tuple(qemu_args),
        )

    def install(self, usb_key: Path, name: str, until: str = READY_MESSAGE) -> str:
        """Boot the USB key until the installer prints ``until``; return the console output.

        Unless that is the final message, the power is cut at that point. The disk OTHER, which
        site.yml does not select, must be unchanged afterwards.
        """
        other_disk_digest = sparse_file_digest(self.folder / "OTHER")
        with QemuVm(self.spec(name, tuple(DISKS), usb_key), self.folder) as vm:
            match = vm.wait_for(rf"b2ct: {until}|\*\*\* .*[\s\S]*Press Enter", limit_s=LIMIT_S)
            assert until in match[0], match[0]
            if until == READY_MESSAGE:
                vm.wait_exit(limit_s=LIMIT_S)
        assert sparse_file_digest(self.folder / "OTHER") == other_disk_digest, (
            "the other disk was changed"
        )
        return vm.console

    @contextmanager
    def running(
        self, name: str, disks: Sequence[str], site_folder: Path
    ) -> Iterator[tuple[QemuVm, Ssh]]:
        """Boot with these disks, write the SSH settings to host_vars; yield the VM and its SSH."""
        port = free_port()
        host_vars = {
            "ansible_host": "127.0.0.1",
            "ansible_port": port,
            "ansible_user": "ada",
            "ansible_ssh_private_key_file": str(site_folder / "id"),
            "ansible_ssh_common_args": "-o UserKnownHostsFile=/dev/null -o LogLevel=ERROR",
            "ansible_host_key_checking": False,
            "ansible_timeout": 60,
        }
        (site_folder / "host_vars").mkdir(exist_ok=True)
        (site_folder / "host_vars/server1.yml").write_text(json.dumps(host_vars))
        ssh = Ssh(site_folder / "id", port)
        with QemuVm(self.spec(name, disks, ssh_port=port), self.folder) as vm:
            # Only the first NIC is connected to the host.
            vm.qmp("set_link", name="net1", up=False)
            ssh.wait(vm, LIMIT_S)
            yield vm, ssh

    def plug(self, vm: QemuVm, serial: str, mib: int) -> None:
        """Hot-plug a blank disk into the running server."""
        self.create_blank_disk(serial, mib)
        file = {"driver": "file", "filename": str(self.folder / serial), "discard": "unmap"}
        options = {"node-name": serial, "detect-zeroes": "unmap", "cache": {"no-flush": True}}
        vm.qmp("blockdev-add", driver="raw", file=file, discard="unmap", **options)
        names = {"drive": serial, "serial": serial, "device_id": serial}
        vm.qmp("device_add", driver="scsi-hd", bus="slots.0", **names)
