"""`b2ct vm`: start a test VM, and import and export VMs."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._options import consent_option
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site import print_report, site_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.model.types import parse_size
from b2ct.remote.fleet import Login
from b2ct.text.console import ProgressPrinter


@click.group()
def command() -> None:
    """Start a test VM, and import and export VMs.

    \b
    Example:
      b2ct vm try torino
      b2ct vm import torino windows.ova
      b2ct vm export torino 42 -o analysis.ova
    """


@command.command("try")
@click.option(
    "--template",
    metavar="NAME",
    help="Start the VM from this template. Default: opennebula.test_template in site.yml.",
)
@click.option("--keep", is_flag=True, help="Keep the VM, even if a step fails.")
@timeout_option(600, "Give up if the VM is not reachable after this time.", "seconds", (10, 7200))
@site_options
def try_(
    site: Path,
    *,
    template: str | None,
    keep: bool,
    limit_s: float,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Start a test VM, wait until ssh works, and remove it.

    The report shows the duration of each step: scheduling, image transfer, start on the hypervisor,
    boot and ssh login. If a step fails, it shows OpenNebula's reason and where to look. The command
    also probes a port that the VM's security groups do not open; that connection must be dropped.

    The ssh key is generated for this run and then discarded. The VM is removed even after Ctrl-C or
    a lost connection.

    The exit code is 0 if ssh worked, 1 if a step failed, 2 for bad input, and 130 after Ctrl-C.

    \b
    Example:
      b2ct vm try torino
      b2ct vm try torino --template worker --keep
    """
    from b2ct.opennebula.frontend import open_cloud
    from b2ct.opennebula.trial.vm import try_vm

    loaded = read_site(site)
    template_name = template or loaded.site.opennebula.test_template
    if template_name is None:
        raise B2ctError(
            "no template is given",
            "add --template NAME, or set opennebula.test_template in site.yml",
        )
    with (
        open_cloud(loaded, vault, login) as (hosts, frontend),
        ProgressPrinter(as_json=as_json, unit="s") as progress,
    ):
        report = try_vm(
            hosts, frontend, template_name, keep=keep, limit_s=limit_s, progress=progress
        )
    print_report(report, as_json=as_json, good=report.good)


_copy_timeout_option = timeout_option(
    7200, "Give up if OpenNebula takes longer than this to copy one disk.", "seconds"
)


@command.command("import")
@site_options
@click.argument(
    "files", nargs=-1, required=True, type=click.Path(exists=True, dir_okay=False, path_type=Path)
)
@click.option(
    "--name", metavar="NAME", help="Name of the template and image. Default: the file name."
)
@click.option(
    "--owner", metavar="USER", help="Owner of the template and images. Default: oneadmin."
)
@click.option(
    "--datastore",
    metavar="NAME",
    default="default",
    show_default=True,
    help="Datastore for the images.",
)
@click.option(
    "--network",
    "networks",
    multiple=True,
    metavar="NAME",
    help="Add a NIC on this virtual network. Repeatable. Default: the cloud's network, if it has"
    " only one.",
)
@click.option("--no-network", is_flag=True, help="Give the VM no NIC.")
@click.option(
    "--cpus", type=click.IntRange(1), help="Number of CPUs. Default: as in the OVA, or 2."
)
@click.option(
    "--cpu-model", metavar="NAME", default="", help="A libvirt CPU model. Default: the host's."
)
@click.option(
    "--memory",
    type=parse_size,
    metavar="SIZE",
    help="Memory size. Default: as in the OVA, or 4GiB.",
)
@click.option(
    "--uefi/--bios",
    default=None,
    help="Firmware type. Default: as in the OVA, or detected from the partitions.",
)
@click.option(
    "--local-time/--utc",
    default=None,
    help="The VM's clock; Windows expects local time. Default: as in the OVA, or UTC.",
)
@click.option(
    "--persistent",
    is_flag=True,
    help="Make the images persistent: one VM uses them, and its changes are kept.",
)
@click.option(
    "--virtio", is_flag=True, help="Use the faster virtio devices. The guest must have the drivers."
)
@_copy_timeout_option
def import_(
    site: Path,
    files: tuple[Path, ...],
    *,
    name: str | None,
    owner: str | None,
    datastore: str,
    networks: tuple[str, ...],
    no_network: bool,
    cpus: int | None,
    cpu_model: str,
    memory: int | None,
    uefi: bool | None,
    local_time: bool | None,
    persistent: bool,
    virtio: bool,
    limit_s: float,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Import a VirtualBox, VMware or Hyper-V VM as images and a template.

    FILES is one OVA, or one VM's disks as VMDK, VDI, VHDX or qcow2, with the boot disk first. A
    file that references other files is refused. The template uses SATA disks and an Intel NIC, so
    the guest needs no virtio drivers. Existing images and templates are never replaced.

    \b
    Example:
      b2ct vm import torino windows.ova --owner anna --persistent
      b2ct vm import torino system.vhdx data.vhdx --name lab --memory 8GiB
    """
    from b2ct.image.desktop.ovf import Hardware
    from b2ct.opennebula.desktop.importing import ImportRequest, import_vm
    from b2ct.opennebula.desktop.transfer import open_transfer
    from b2ct.opennebula.frontend import open_cloud

    if networks and no_network:
        raise click.UsageError("--network and --no-network exclude each other")
    request = ImportRequest(
        name=files[0].stem if name is None else name,
        files=files,
        hardware=Hardware(cpus, memory and memory >> 20, uefi, local_time),
        networks=networks if networks or no_network else None,
        datastore=datastore,
        owner=owner,
        persistent=persistent,
        virtio=virtio,
        cpu_model=cpu_model,
    )
    with (
        open_cloud(read_site(site), vault, login) as (hosts, frontend),
        ProgressPrinter(as_json=as_json) as progress,
        open_transfer(hosts, frontend, f"import-{request.name}", limit_s, progress) as transfer,
    ):
        report = import_vm(transfer, request)
    print_report(report, as_json=as_json)


@command.command("export")
@site_options
@click.argument("machine")
@click.option(
    "-o",
    "--output",
    required=True,
    type=OutputPath(dir_okay=False),
    help="File to write: .ova for the whole VM; .vmdk, .vdi, .vhdx or .qcow2 for one disk.",
)
@click.option(
    "--disk",
    "disks",
    multiple=True,
    type=int,
    metavar="ID",
    help="Export only this disk. Repeatable.",
)
@consent_option("Replace the file if it exists.")
@_copy_timeout_option
def export(
    site: Path,
    machine: str,
    *,
    output: Path,
    disks: tuple[int, ...],
    consent: bool,
    limit_s: float,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Export a VM to an OVA or disk file, for a desktop hypervisor.

    MACHINE is the VM's ID or name. The VM must be powered off or undeployed, and is not changed.
    Only you can read the file, because it contains all data on the disks, including passwords and
    keys.

    \b
    Example:
      b2ct vm export torino 42 -o analysis.ova
      b2ct vm export torino analysis --disk 1 -o data.vhdx
    """
    from b2ct.opennebula.desktop.exporting import check_target, export_vm
    from b2ct.opennebula.desktop.lookup import find, id_of
    from b2ct.opennebula.desktop.transfer import open_transfer
    from b2ct.opennebula.frontend import open_cloud
    from b2ct.opennebula.oned import open_oned

    check_target(output, replace=consent)
    with open_cloud(read_site(site), vault, login) as (hosts, frontend):
        with open_oned(hosts, frontend) as oned:
            vm_id = id_of(find(oned.pool("one.vmpool.info"), machine, "VM"))
        with (
            ProgressPrinter(as_json=as_json) as progress,
            open_transfer(hosts, frontend, f"export-{vm_id}", limit_s, progress) as transfer,
        ):
            report = export_vm(transfer, vm_id, output, disks)
    print_report(report, as_json=as_json)
