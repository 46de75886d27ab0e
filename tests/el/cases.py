"""The ways in which ``make el-test CASE=…`` installs its servers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import click

from b2ct.media.make import make_iso, make_usb_image, make_worker_oemdrv
from b2ct.media.request import MediumRequest
from b2ct.model import Site
from b2ct.render import Hashes
from b2ct.render.el.static import render_static
from b2ct.text.console import ProgressPrinter
from b2ct.vendor.resolve import VerifiedBase
from iso_builder.keyinspect import inspect_key
from iso_builder.oemdrv import build_oemdrv
from iso_builder.programs import run_program
from tests.boot.qemu import Drive, Firmware, QemuVm, VmError, VmSpec
from tests.el import medium
from tests.el.site import NAME_SERVER
from tests.el.vms import (
    FIRMWARE,
    Server,
    Status,
    follow_installer,
    wait_for_failure_report,
    wait_for_installer,
)

#: The address that is typed on the server that site.yml does not know.
STRANGER = "10.20.0.99"
#: Each prompt of the installer, as a pattern, and what is typed there.
ANSWERS = (
    ("Press Enter on the console", ""),
    ("Which role should", "2"),
    (r"Host name \(without", "stranger"),
    ("NIC on network", "1"),
    ("Address on network", "2"),
    (r"Address \[", STRANGER),
    (r"Gateway \(none", ""),
    (r"Name servers \(commas", ""),
    ("Disk to install on", ""),
    (r"Install\? \(yes", "yes"),
)
#: The account that cloud-init gives the key, by vendor.
_CLOUD_USERS = {"almalinux": "almalinux", "rocky": "rocky", "centos": "cloud-user"}


@dataclass(frozen=True)
class Run:
    """What a case installs from."""

    site: Site
    secrets: Hashes
    base: VerifiedBase
    folder: Path

    @property
    def ssh_key(self) -> str:
        """The admin's public key."""
        return self.site.site.admins[0].ssh_keys[0]

    def key(self, request: MediumRequest) -> Path:
        """Build a USB key, as ``b2ct usb image`` does."""
        key = self.folder / "key.img"
        with ProgressPrinter() as progress:
            make_usb_image(self.site, self.secrets, request, self.base, key, progress=progress)
        return key


def install(server: Server, spec: VmSpec, answers: tuple[tuple[str, str], ...] = ()) -> None:
    """Run the installer, and tell how far it is."""
    click.echo(f"{server.node.name}: installing; its console: {server.folder / spec.name}")
    status = Status()
    with QemuVm(spec, server.folder) as machine:
        try:
            for prompt, answer in answers:
                wait_for_installer(machine, prompt)
                machine.send(f"{answer}\r")
            follow_installer(machine, server, status)
        except VmError:
            status.end("failed")
            raise
    status.end("installed")


def demand_result(key: Path, node: str, state: str) -> None:
    """Fail unless ``b2ct usb inspect`` would show this state."""
    states = {result.node: result.state for result in inspect_key(key).results}
    if states.get(node) != state:
        raise VmError(f"the USB key should record {node} as {state}, but has: {states}")


def from_key(run: Run, servers: list[Server]) -> list[Server]:
    """Install each server from one USB key."""
    key = run.key(MediumRequest(nodes=tuple(server.node.name for server in servers)))
    for server in servers:
        install(server, server.spec(key))
        demand_result(key, server.node.name, "installed")
    return servers


def from_iso(run: Run, servers: list[Server]) -> list[Server]:
    """Install a server from the ISO of ``b2ct iso build``."""
    (server,) = servers
    iso = run.folder / "installer.iso"
    request = MediumRequest(nodes=(server.node.name,))
    with ProgressPrinter() as progress:
        make_iso(run.site, run.secrets, request, run.base, iso, progress=progress)
    install(server, server.spec(iso))
    return servers


def unknown(run: Run, servers: list[Server]) -> list[Server]:
    """Install a server with other MAC addresses, and type its role and network."""
    (server,) = servers
    macs = {card: f"52:54:00:99:00:{number:02}" for number, card in enumerate(server.node.nics)}
    stranger = replace(server, node=replace(server.node, macs=macs), address=STRANGER)
    key = run.key(MediumRequest(everything=True, release=server.node.release.id))
    install(stranger, stranger.spec(key), ANSWERS)
    demand_result(key, "stranger", "installed")
    return [stranger]


def retry(run: Run, servers: list[Server]) -> list[Server]:
    """Pull the cables during the download, then boot the same USB key again."""
    (server,) = servers
    name = server.node.name
    key = run.key(MediumRequest(nodes=(name,)))
    spec = replace(server.spec(key), name=f"{name}-broken")
    click.echo(f"{name}: breaking the download; its console: {server.folder / spec.name}")
    with QemuVm(spec, server.folder) as machine:
        # Not "Downloading package metadata", which comes before the disk is erased.
        wait_for_installer(machine, "Downloading packages")
        for number in range(len(spec.networks)):
            machine.qmp("set_link", name=f"net{number}", up=False)
        wait_for_failure_report(machine)
    server.installer_log.rename(server.folder / f"{spec.name}-anaconda.log")
    demand_result(key, name, "failed")
    install(server, server.spec(key))
    demand_result(key, name, "installed")
    return servers


def static(run: Run, servers: list[Server]) -> list[Server]:
    """Install a server with the kickstart of ``b2ct kickstart --static``."""
    (server,) = servers
    (kickstart,) = render_static(run.site, run.secrets, [server.node])
    volume = run.folder / "oemdrv.iso"
    build_oemdrv(volume, {"/ks.cfg": kickstart.text.encode()}, kind="iso")
    install(server, beside_vendors_iso(run, server, volume))
    return servers


def worker(run: Run, servers: list[Server]) -> list[Server]:
    """Install the image of workers in a VM that has a context CD, as OpenNebula would give it."""
    (server,) = servers
    release = server.node.release
    volume = run.folder / "oemdrv.iso"
    make_worker_oemdrv(run.site, release, volume)
    user = _CLOUD_USERS[release.id.partition("-")[0]]
    guest = replace(server, cds=(write_context(run, server),), user=user)
    install(guest, beside_vendors_iso(run, guest, volume))
    return [guest]


def beside_vendors_iso(run: Run, server: Server, oemdrv: Path) -> VmSpec:
    """Return a machine that starts the vendor's kernel as PXE would, with a kickstart on a CD."""
    iso = run.base.path
    spec = server.spec(iso)
    label = medium.read_label(iso).replace(" ", r"\x20")
    drives = [replace(drive, boot=False) for drive in spec.drives]  # the kernel comes first
    return replace(
        spec,
        drives=(*drives, Drive(oemdrv, "ahci-cd")),
        kernel=medium.write_kernel(iso, run.folder / "kernel.img"),
        initrd=medium.write_kernel(iso, run.folder / "initrd.img", "initrd.img"),
        append=f"inst.stage2=hd:LABEL={label} inst.ks=hd:LABEL=OEMDRV:/ks.cfg console=ttyS0,115200",
    )


def write_context(run: Run, server: Server) -> Path:
    """Write the CD with the address of the server's first NIC, and the admin's key."""
    link = server.node.service_link
    assert link and link.network.ipv4 and link.ipv4 and link.ipv4 != "dhcp"
    variables = {
        "ETH0_MAC": server.node.macs[link.device],
        "ETH0_IP": link.ipv4.ip,
        "ETH0_MASK": link.ipv4.netmask,
        "ETH0_GATEWAY": link.network.ipv4.gateway,
        "ETH0_DNS": NAME_SERVER,
        "SSH_PUBLIC_KEY": run.ssh_key,
    }
    script = run.folder / "context.sh"
    iso = run.folder / "context.iso"
    script.write_text("".join(f"{name}='{value}'\n" for name, value in variables.items()))
    options = ("-as", "mkisofs", "-quiet", "-r", "-V", "CONTEXT")
    run_program(["xorriso", *options, "-o", str(iso), str(script)], {})
    return iso


@dataclass(frozen=True)
class Case:
    """``install`` returns the servers as they boot afterwards. ``firmware`` names its nodes.

    ``deployable``: site.yml describes the installed servers. ``disks`` replace those of nodes.
    """

    install: Callable[[Run, list[Server]], list[Server]]
    firmware: Mapping[str, Firmware]
    deployable: bool = True
    disks: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


#: udev names QEMU's NVMe disk after its model and serial number.
_NAMED_DISK = {"by_id": "nvme-QEMU_NVMe_Ctrl_B2CT-node1", "size": "960GB", "erase": "anything"}
CASES = {
    "example": Case(from_key, FIRMWARE),
    "usb": Case(from_key, {"node1": "bios"}),
    "iso": Case(from_iso, {"control1": "uefi"}),
    "unknown": Case(unknown, {"node1": "bios"}, deployable=False),
    "retry": Case(retry, {"node1": "bios"}),
    "static": Case(static, {"node1": "bios"}, disks={"node1": _NAMED_DISK}),
    "worker": Case(worker, {"node1": "bios"}, deployable=False),
}
