"""The installation methods that ``make el-test CASE=…`` can test."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import click

from b2ct.downloads.resolve import VerifiedBase
from b2ct.media.make import make_iso, make_usb_image, make_worker_oemdrv
from b2ct.media.own_kickstart import make_kickstart_medium
from b2ct.media.request import KickstartRequest, MediumRequest
from b2ct.model import Site
from b2ct.render import Hashes
from b2ct.render.el.facts import FACTS
from b2ct.render.el.static import render_static
from b2ct.text.console import ProgressPrinter
from iso_builder.keyinspect import inspect_key
from iso_builder.oemdrv import build_oemdrv
from iso_builder.programs import run_program
from tests.boot.qemu import Drive, Firmware, QemuVm, VmError, VmSpec
from tests.el import medium
from tests.el.installed import expect_equal
from tests.el.site import NAME_SERVER
from tests.el.vms import (
    FIRMWARE,
    ServerVm,
    StatusLine,
    follow_installer,
    wait_for_failure_report,
    wait_for_installer,
)

#: The address entered at the prompt on the server that is not in site.yml.
UNKNOWN_SERVER_IP = "10.20.0.99"
#: A pattern for each prompt of the installer, and the answer to it.
INSTALLER_ANSWERS = (
    ("Press Enter on the console", ""),
    ("Which role should", "2"),
    (r"Host name \(without", "stranger"),
    ("NIC on network", "1"),
    ("Address on network", "2"),
    (r"Address \[", UNKNOWN_SERVER_IP),
    (r"Gateway \(none", ""),
    (r"Name servers \(commas", ""),
    ("Disk to install on", ""),
    (r"Install\? \(yes", "yes"),
)
#: The account that receives the SSH key from cloud-init, by distribution.
_CLOUD_USERS = {"almalinux": "almalinux", "rocky": "rocky", "centos": "cloud-user"}
_OWN_KICKSTART = Path(__file__).with_name("own.ks")


@dataclass(frozen=True)
class InstallContext:
    """The site, secrets, base ISO and working folder that an installation case uses."""

    site: Site
    secrets: Hashes
    base: VerifiedBase
    folder: Path

    @property
    def ssh_key(self) -> str:
        """The admin's public key."""
        return self.site.site.admins[0].ssh_keys[0]

    def build_usb_key(self, request: MediumRequest) -> Path:
        """Build a USB key, as ``b2ct usb image`` does."""
        usb_key = self.folder / "key.img"
        with ProgressPrinter() as progress:
            make_usb_image(self.site, self.secrets, request, self.base, usb_key, progress=progress)
        return usb_key


def run_installer(
    server: ServerVm, spec: VmSpec, answers: tuple[tuple[str, str], ...] = ()
) -> None:
    """Run the installer in a VM, answer its prompts and show its progress."""
    click.echo(f"{server.node.name}: installing; its console: {server.folder / spec.name}")
    status = StatusLine()
    with QemuVm(spec, server.folder) as vm:
        try:
            for prompt, answer in answers:
                wait_for_installer(vm, prompt)
                vm.send(f"{answer}\r")
            follow_installer(vm, server, status)
        except VmError:
            status.end("failed")
            raise
    status.end("installed")


def assert_recorded_state(usb_key: Path, node: str, state: str) -> None:
    """Raise VmError unless the USB key records this install state for the node."""
    states = {result.node: result.state for result in inspect_key(usb_key).results}
    if states.get(node) != state:
        raise VmError(f"the USB key should record {node} as {state}, but has: {states}")


def install_from_usb_key(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Install all servers from the same USB key."""
    usb_key = context.build_usb_key(
        MediumRequest(nodes=tuple(server.node.name for server in servers))
    )
    for server in servers:
        run_installer(server, server.spec(usb_key))
        assert_recorded_state(usb_key, server.node.name, "installed")
    return servers


def install_from_iso(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Install a server from the ISO of ``b2ct iso build``."""
    (server,) = servers
    iso = context.folder / "installer.iso"
    request = MediumRequest(nodes=(server.node.name,))
    with ProgressPrinter() as progress:
        make_iso(context.site, context.secrets, request, context.base, iso, progress=progress)
    run_installer(server, server.spec(iso))
    return servers


def install_unknown_server(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Install a server with unlisted MAC addresses, entering its role and network by hand."""
    (server,) = servers
    macs = {nic: f"52:54:00:99:00:{index:02}" for index, nic in enumerate(server.node.nics)}
    unknown_server = replace(
        server, node=replace(server.node, macs=macs), address=UNKNOWN_SERVER_IP
    )
    usb_key = context.build_usb_key(MediumRequest(everything=True, release=server.node.release.id))
    run_installer(unknown_server, unknown_server.spec(usb_key), INSTALLER_ANSWERS)
    assert_recorded_state(usb_key, "stranger", "installed")
    return [unknown_server]


def install_after_failure(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Cut the network during the package download, then reinstall from the same USB key."""
    (server,) = servers
    name = server.node.name
    usb_key = context.build_usb_key(MediumRequest(nodes=(name,)))
    spec = replace(server.spec(usb_key), name=f"{name}-broken")
    click.echo(f"{name}: breaking the download; its console: {server.folder / spec.name}")
    with QemuVm(spec, server.folder) as vm:
        # Not "Downloading package metadata", which comes before the disk is erased.
        wait_for_installer(vm, "Downloading packages")
        for index in range(len(spec.networks)):
            vm.qmp("set_link", name=f"net{index}", up=False)
        wait_for_failure_report(vm)
    server.installer_log.rename(server.folder / f"{spec.name}-anaconda.log")
    assert_recorded_state(usb_key, name, "failed")
    run_installer(server, server.spec(usb_key))
    assert_recorded_state(usb_key, name, "installed")
    return servers


def install_static_kickstart(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Install a server with the kickstart of ``b2ct kickstart --static``."""
    (server,) = servers
    (kickstart,) = render_static(context.site, context.secrets, [server.node])
    volume = context.folder / "oemdrv.iso"
    build_oemdrv(volume, {"/ks.cfg": kickstart.text.encode()}, kind="iso")
    run_installer(server, stock_iso_vm_spec(context, server, volume))
    return servers


def install_own_kickstart(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Install a server from the ISO of ``b2ct iso build --kickstart``; press Enter in its menu.

    A static kickstart serves as the admin's own, so that site.yml describes the server.
    """
    (server,) = servers
    (kickstart,) = render_static(context.site, context.secrets, [server.node])
    file = context.folder / "own.ks"
    file.write_text(kickstart.text)
    iso = context.folder / "own.iso"
    with ProgressPrinter() as progress:
        make_kickstart_medium(KickstartRequest(file, "iso", str(context.base.path)), iso, progress)
    run_installer(server, server.spec(iso), (("Install with own.ks", ""),))
    return servers


def start_own_kickstart(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Boot own.ks from the key of ``b2ct usb image --kickstart``, until the disk is partitioned.

    What follows is the admin's business, so no installed server is returned.
    """
    (server,) = servers
    release = server.node.release
    (_, tree), *_ = FACTS[release.major].trees
    tree_url = f"{context.site.install.address(release)}/{tree}"
    file = context.folder / _OWN_KICKSTART.name
    file.write_text(_OWN_KICKSTART.read_text().replace("@TREE@", tree_url))
    usb_key = context.folder / "own.img"
    request = KickstartRequest(file, "usb", str(context.base.path))
    with ProgressPrinter() as progress:
        make_kickstart_medium(request, usb_key, progress)
    with QemuVm(server.spec(usb_key), server.folder) as vm:
        wait_for_installer(vm, "Install with own.ks")
        vm.send("\r")
        wait_for_installer(vm, "Downloading packages")
    list_sizes = ["partx", "--noheadings", "--output", "SECTORS", str(server.disk)]
    sectors = subprocess.check_output(list_sizes, text=True).split()
    sizes_mib = sorted(int(count) // 2048 for count in sectors)
    expect_equal("partition sizes in MiB", sizes_mib, [777, 7777])
    click.echo(f"{server.node.name}: Anaconda has partitioned the disk as own.ks says")
    return []


def install_worker(context: InstallContext, servers: list[ServerVm]) -> list[ServerVm]:
    """Install the worker image in a VM with a context CD like the one OpenNebula provides."""
    (server,) = servers
    release = server.node.release
    volume = context.folder / "oemdrv.iso"
    make_worker_oemdrv(context.site, release, volume)
    user = _CLOUD_USERS[release.id.partition("-")[0]]
    guest = replace(server, cds=(write_context_cd(context, server),), user=user)
    run_installer(guest, stock_iso_vm_spec(context, guest, volume))
    return [guest]


def stock_iso_vm_spec(context: InstallContext, server: ServerVm, oemdrv: Path) -> VmSpec:
    """Return a VM spec that boots the stock ISO's kernel like PXE, with a kickstart CD."""
    iso = context.base.path
    spec = server.spec(iso)
    label = medium.read_label(iso).replace(" ", r"\x20")
    drives = [replace(drive, boot=False) for drive in spec.drives]  # boot the kernel, not a drive
    return replace(
        spec,
        drives=(*drives, Drive(oemdrv, "ahci-cd")),
        kernel=medium.extract_boot_file(iso, context.folder / "kernel.img"),
        initrd=medium.extract_boot_file(iso, context.folder / "initrd.img", "initrd.img"),
        append=f"inst.stage2=hd:LABEL={label} inst.ks=hd:LABEL=OEMDRV:/ks.cfg console=ttyS0,115200",
    )


def write_context_cd(context: InstallContext, server: ServerVm) -> Path:
    """Write a context CD with the server's service address and the admin's SSH key."""
    link = server.node.service_link
    assert link and link.network.ipv4 and link.ipv4 and link.ipv4 != "dhcp"
    variables = {
        "ETH0_MAC": server.node.macs[link.device],
        "ETH0_IP": link.ipv4.ip,
        "ETH0_MASK": link.ipv4.netmask,
        "ETH0_GATEWAY": link.network.ipv4.gateway,
        "ETH0_DNS": NAME_SERVER,
        "SSH_PUBLIC_KEY": context.ssh_key,
    }
    script = context.folder / "context.sh"
    iso = context.folder / "context.iso"
    script.write_text("".join(f"{name}='{value}'\n" for name, value in variables.items()))
    options = ("-as", "mkisofs", "-quiet", "-r", "-V", "CONTEXT")
    run_program(["xorriso", *options, "-o", str(iso), str(script)], {})
    return iso


@dataclass(frozen=True)
class InstallCase:
    """An installation method and the nodes that it installs.

    ``install`` returns the servers as they boot afterwards. ``firmware`` maps each node to its
    firmware. ``deployable`` is true if site.yml describes the installed servers. ``disks``
    overrides the ``disk`` setting of nodes.
    """

    install: Callable[[InstallContext, list[ServerVm]], list[ServerVm]]
    firmware: Mapping[str, Firmware]
    deployable: bool = True
    disks: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


#: udev names QEMU's NVMe disk after its model and serial number.
_NAMED_DISK = {"by_id": "nvme-QEMU_NVMe_Ctrl_B2CT-node1", "size": "960GB", "erase": "anything"}
CASES = {
    "example": InstallCase(install_from_usb_key, FIRMWARE),
    "usb": InstallCase(install_from_usb_key, {"node1": "bios"}),
    "iso": InstallCase(install_from_iso, {"control1": "uefi"}),
    "unknown": InstallCase(install_unknown_server, {"node1": "bios"}, deployable=False),
    "retry": InstallCase(install_after_failure, {"node1": "bios"}),
    "static": InstallCase(
        install_static_kickstart, {"node1": "bios"}, disks={"node1": _NAMED_DISK}
    ),
    "own": InstallCase(install_own_kickstart, {"node1": "bios"}, disks={"node1": _NAMED_DISK}),
    "own-usb": InstallCase(start_own_kickstart, {"node1": "bios"}, deployable=False),
    "worker": InstallCase(install_worker, {"node1": "bios"}, deployable=False),
}
