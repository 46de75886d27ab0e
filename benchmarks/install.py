"""Time the installation of a virtual server, from its USB key to an ssh login.

    .venv/bin/python benchmarks/install.py [--firmware bios uefi] [--mirror]

The USB key has the Debian 13 system image, which is built first if necessary. The result is a table
with the seconds of each step. Then the installed server reads as many bytes from the USB key as the
image has, and writes as many as the system has: this is the lower bound for copying the image.

With --mirror it compares a server with one disk and one with a mirror and a data disk instead.
"""

from __future__ import annotations

import argparse
import dataclasses
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.image.store import Manifest  # noqa: E402
from b2ct.system.ssh_keys import new_key, write_private  # noqa: E402
from tests.boot.installer import proxy_archive  # noqa: E402
from tests.boot.qemu import Drive, Firmware, QemuVm, free_port  # noqa: E402
from tests.boot.ssh import Ssh  # noqa: E402
from tests.support.installers import mirror_install  # noqa: E402
from tests.support.installers.image_install import QemuServer, prepare_site  # noqa: E402
from tests.support.installers.vm_install import TARGET_SERIAL, server_spec  # noqa: E402

_COPY_STEP = "copy the system"
#: The steps of an installation, and the message that follows each.
_STEPS = {
    "start from the key": "checking the system image",
    "verify the image, choose the disk": "installing on",
    "create the volumes": "copying the system",
    _COPY_STEP: "configuring the system",
    "boot loader and accounts": "server1 is ready",
}
_LIMIT_S = 1800


def measure(server: QemuServer, ssh_key: Path, image: Manifest) -> dict[str, float]:
    """Install a virtual server, boot it, and return the seconds of each step by row title.

    The last rows compare the copy of the system with a plain read and write of as many bytes.
    """
    column: dict[str, float] = {}
    started_at = time.monotonic()

    def record_step(step: str) -> None:
        """Record the time since the previous step ended."""
        column[step] = time.monotonic() - started_at - sum(column.values())

    with QemuVm(server.spec("install"), server.folder) as vm:
        for step, message in _STEPS.items():
            vm.wait_for(f"b2ct: {message}", limit_s=_LIMIT_S)
            record_step(step)
        vm.wait_exit(limit_s=_LIMIT_S)
    installing_cpu_s = vm.cpu_s
    port = free_port()
    ssh = Ssh(ssh_key, port)
    disk = Drive(
        server.folder / "right.img", "virtio", boot=True, serial=TARGET_SERIAL, keep_writes=True
    )
    spec = server_spec("installed", (disk, Drive(server.usb_key, "usb")), port)
    with QemuVm(dataclasses.replace(spec, firmware=server.firmware), server.folder) as vm:
        # Only the first NIC is connected to the host.
        vm.qmp("set_link", name="net1", up=False)
        ssh.wait(vm, _LIMIT_S)
        record_step("first start, until ssh answers")
        column["from the key to ssh"] = sum(column.values())
        baseline_s = _time_read_and_write(ssh, image)
    return column | {
        "CPU s of the installation": installing_cpu_s,
        "read the image, and write as much as the system has": baseline_s,
        "ratio of the copy to that": column[_COPY_STEP] / baseline_s,
    }


def _time_read_and_write(ssh: Ssh, image: Manifest) -> float:
    """Return the seconds that dd needs to read the image's size and write its unpacked size.

    No way to copy the image from the USB key (/dev/sda) can be faster than this.
    """
    ssh.run("systemctl is-system-running --wait", check=False)
    script = f"""date +%s.%N
        dd if=/dev/sda of=/dev/null bs=1M count={image.size >> 20}
        dd if=/dev/zero of=/zeros bs=1M count={image.unpacked >> 20} conv=fsync
        date +%s.%N"""
    started_at, ended_at = map(float, ssh.run("sudo sh -e", stdin=script).split())
    return ended_at - started_at


_VOLUMES = """volumes:
  root: {size: 4GiB, mount: /}
  images: {%s purpose: datastore, size: 200MiB, mount: /var/lib/one}
"""
#: For each disk layout: its hardware settings, and the serial numbers of its disks.
_LAYOUTS = {
    "one disk": ("disk: {serial: SYS0}\n" + _VOLUMES % "", ("SYS0",)),
    "mirror and data disk": (
        "disk: {raid: 1, members: [{serial: SYS0}, {serial: SYS1}]}\n"
        "disks: {data: {serial: DATA0}}\n" + _VOLUMES % "disk: data,",
        ("SYS0", "SYS1", "DATA0"),
    ),
}


def compare_layouts(folder: Path, public_key: str, firmware: Firmware) -> None:
    """Print the time from USB key boot to ssh for each disk layout, and their ratio."""
    rows = {}
    for name, (hardware, disks) in _LAYOUTS.items():
        print(f"installing on {name} with {firmware.upper()}", file=sys.stderr)
        usb_key = mirror_install.prepare_usb_key(folder, public_key, hardware)
        server = mirror_install.MultiDiskServer(Path(tempfile.mkdtemp(dir=folder)), firmware)
        for serial in disks:
            server.create_blank_disk(serial, 16 << 10)
        with QemuVm(server.spec("install", disks, usb_key), server.folder) as installing:
            installing.wait_for("b2ct: server1 is ready", limit_s=_LIMIT_S)
            installing.wait_exit(limit_s=_LIMIT_S)
        with server.running("installed", disks, folder) as (starting, _):
            pass
        rows[name] = (installing.wall_s + starting.wall_s, installing.cpu_s + starting.cpu_s)
        print(f"{name}: {rows[name][0]:.0f} s, {rows[name][1]:.0f} CPU s", file=sys.stderr)
    single_disk, mirror = rows.values()
    print(f"| {firmware.upper()}, from the key to ssh | s | CPU s of QEMU |\n|---|---|---|")
    for name, (wall_s, cpu_s) in rows.items():
        print(f"| {name} | {wall_s:.0f} | {cpu_s:.0f} |")
    print(
        f"| ratio (target: 1.25) | {mirror[0] / single_disk[0]:.2f} |"
        f" {mirror[1] / single_disk[1]:.2f} |"
    )


def main() -> None:
    """Print the installation times by firmware, or with --mirror by disk layout."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--firmware", nargs="+", choices=("bios", "uefi"), default=("bios", "uefi"))
    parser.add_argument("--mirror", action="store_true", help="compare one disk with a mirror")
    options = parser.parse_args()
    firmwares = options.firmware
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as temporary, ExitStack() as stack:
        folder = Path(temporary)
        key_pair = new_key("benchmark")
        ssh_key = folder / "id"
        write_private(ssh_key, key_pair.private)
        ssh_key.with_suffix(".pub").write_text(key_pair.public)
        if options.mirror:
            for firmware in firmwares:
                compare_layouts(folder, key_pair.public.strip(), firmware)
            return
        prepared = prepare_site(
            folder, ssh_key, stack.enter_context(proxy_archive()), other="control"
        )
        columns = []
        for firmware in firmwares:
            print(f"installing with {firmware.upper()}", file=sys.stderr)
            (folder / firmware).mkdir()
            server = QemuServer(folder / firmware, firmware, prepared.key.out)
            columns.append(measure(server, ssh_key, prepared.images[0].manifest))
    print(f"| step, in s | {' | '.join(firmwares).upper()} |\n|---|{'---|' * len(columns)}")
    for row in columns[0]:
        print(f"| {row} | {' | '.join(f'{column[row]:.1f}' for column in columns)} |")


if __name__ == "__main__":
    main()
