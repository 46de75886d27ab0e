"""`b2ct lab`: run a site as VMs on this workstation, to simulate failures."""

from __future__ import annotations

import dataclasses
import json
import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from b2ct.commands._options import json_option, node_argument, print_json, site_argument
from b2ct.text.console import ProgressPrinter, aligned, human_time

if TYPE_CHECKING:
    from b2ct.lab.lab import Lab

_json_option = json_option("Print results as JSON, and progress as JSON lines on stderr.")


@click.group()
def command() -> None:
    """Run a site as prebuilt VMs, to simulate failures.

    A lab skips the installation, and deploys nothing by itself. To test everything from the USB key
    to the acceptance report, use b2ct rehearse. The lab commands also work on a rehearsal's VMs.

    Each node in site.yml becomes a VM with the same name, addresses, networks and accounts. A
    simulated power switch replaces the BMCs. b2ct deploy and b2ct verify reach the VMs over ssh,
    like real servers. Set their memory and shared disks in lab.yml, next to site.yml.

    The VMs run Debian 12. Without KVM they are emulated, which is about ten times slower.

    \b
    Example:
      b2ct lab up torino
      b2ct lab ssh torino node1
      b2ct deploy "$(b2ct lab inventory torino)"
      b2ct lab power torino node1 off
      b2ct lab down torino
    """


@command.command("up")
@site_argument
@click.option(
    "--resume/--boot",
    default=True,
    help="Resume new VMs from a saved VM with the same hardware (default), or boot them.",
)
@_json_option
def up_command(site: Path, *, resume: bool, as_json: bool) -> None:
    """Start a site's lab, or those of its VMs that are off.

    The first run builds the VMs' disk image from Debian packages, which takes a few minutes. The
    image is stored in $B2CT_LAB_CACHE, by default ~/.cache/b2ct/lab.

    \b
    Example:
      b2ct lab up torino
    """
    from b2ct.lab.open import up

    with ProgressPrinter(as_json=as_json, unit="nodes") as progress:
        result = up(site, _note_printer(as_json), progress, resume=resume)
    node_names = [guest.name for guest in result.lab.running.guests]
    if as_json:
        data = {
            "lab": result.lab.running.name,
            "started": list(result.started),
            "nodes": node_names,
            "inventory": str(result.inventory),
            "seconds": round(result.seconds, 1),
        }
        print_json(data)
        return
    duration = human_time(result.seconds)
    summary = (
        f"{', '.join(result.started)} started in {duration}"
        if result.started
        else "all nodes are on"
    )
    click.echo(f"{result.lab.running.name}: {summary}.", err=True)
    click.echo(f"Log in:  b2ct lab ssh {shlex.quote(str(site))} {node_names[0]}", err=True)
    click.echo(f"Deploy:  b2ct deploy {shlex.quote(str(result.inventory))}", err=True)


def _find_lab(site: Path) -> Lab:
    from b2ct.lab.open import find

    return find(site)


def _note_printer(as_json: bool) -> Callable[[str], None]:
    """Return a function that prints a note to stderr, as plain text or as a JSON event."""

    def note(text: str) -> None:
        click.echo(json.dumps({"event": "note", "text": text}) if as_json else text, err=True)

    return note


@command.command("status")
@site_argument
@_json_option
def status_command(site: Path, *, as_json: bool) -> None:
    """Show each VM's power state, ssh port and CPU time.

    The exit code is 0 if every node is on, otherwise 1.

    \b
    Example:
      b2ct lab status torino
    """
    from b2ct.lab.status import status

    report = status(_find_lab(site))
    if as_json:
        print_json(dataclasses.asdict(report))
    else:
        click.echo(
            f"{report.lab}: {'running' if report.running else 'not running'}, {report.accel}"
        )
        rows = [("NODE", "POWER", "SSH", "CPU s", "MiB")]
        for node in report.nodes:
            ssh = f"127.0.0.1:{node.ssh_port}"
            rows.append((node.name, node.power, ssh, f"{node.cpu_s:.0f}", str(node.memory_mib)))
        click.echo("\n".join(aligned(rows)))
        click.echo(f"Inventory: {report.inventory}")
    if not report.all_on:
        click.get_current_context().exit(1)


@command.command("inventory")
@site_argument
@json_option()
def inventory_command(site: Path, *, as_json: bool) -> None:
    """Print the path of a lab's inventory, for Ansible and b2ct.

    The directory contains a copy of the current site.yml, and each VM's ssh settings.

    \b
    Example:
      ansible-playbook -i "$(b2ct lab inventory torino)/site.yml" b2ct.cloud.site
    """
    from b2ct.lab.inventory import write_inventory

    lab = _find_lab(site)
    folder = str(write_inventory(lab.folder, lab.running))
    click.echo(json.dumps({"inventory": folder}) if as_json else folder)


@command.command("ssh", context_settings={"ignore_unknown_options": True})
@site_argument
@node_argument
@click.argument("words", metavar="[COMMAND]…", nargs=-1, type=click.UNPROCESSED)
def ssh_command(site: Path, node: str, words: tuple[str, ...]) -> None:
    """Log in to a node, or run a command on it.

    The user is the site's first admin. The exit code is that of ssh.

    \b
    Example:
      b2ct lab ssh torino node1
      b2ct lab ssh torino node1 sudo dmesg
    """
    result = subprocess.run([*_find_lab(site).ssh_argv(node), *words], check=False)
    click.get_current_context().exit(result.returncode)


@command.command("power")
@site_argument
@node_argument
@click.argument("action", type=click.Choice(["on", "off", "reboot", "status"]))
def power_command(site: Path, node: str, action: str) -> None:
    """Power a node on or off immediately, as IPMI would.

    \b
    Example:
      b2ct lab power torino node1 off
    """
    click.echo(f"{node}: {_find_lab(site).power(node, action)}")


@command.command("cable")
@site_argument
@node_argument
@click.argument("card", metavar="CARD")
@click.argument("action", type=click.Choice(["pull", "plug"]))
def cable_command(site: Path, node: str, card: str, action: str) -> None:
    """Unplug the cable of a node's NIC, or plug it back in.

    \b
    Example:
      b2ct lab cable torino node1 eno2 pull
    """
    lab = _find_lab(site)
    if action == "pull":
        lab.pull(node, card)
        click.echo(f"{node}: {card} pulled")
    else:
        lab.plug(node, card)
        click.echo(f"{node}: {card} plugged in")


@command.command("disk")
@site_argument
@node_argument
@click.argument("disk", metavar="DISK")
@click.argument("action", type=click.Choice(["break", "mend"]))
def disk_command(site: Path, node: str, disk: str, action: str) -> None:
    """Make a node's disk fail, or repair it.

    All reads and writes on a failed disk return errors. DISK is own (the disk with the DRBD
    volumes), or one path to a LUN, such as lun0-path1. Failing a single path simulates unplugging
    one SAN cable.

    \b
    Example:
      b2ct lab disk torino node1 lun0-path1 break
    """
    lab = _find_lab(site)
    if action == "break":
        lab.break_disk(node, disk)
        click.echo(f"{node}: {disk} fails")
    else:
        lab.mend_disk(node, disk)
        click.echo(f"{node}: {disk} works")


@command.command("freeze")
@site_argument
@node_argument
@click.option("--thaw", is_flag=True, help="Unfreeze the node.")
def freeze_command(site: Path, node: str, *, thaw: bool) -> None:
    """Freeze a node, to simulate a hang.

    \b
    Example:
      b2ct lab freeze torino node1
      b2ct lab freeze torino node1 --thaw
    """
    lab = _find_lab(site)
    if thaw:
        lab.thaw(node)
        click.echo(f"{node}: running")
    else:
        lab.freeze(node)
        click.echo(f"{node}: frozen")


@command.command("down")
@site_argument
def down_command(site: Path) -> None:
    """Stop a lab, and delete its disks and keys. The disk image is kept for the next lab.

    \b
    Example:
      b2ct lab down torino
    """
    lab = _find_lab(site)
    lab.down()
    click.echo(f"{lab.running.name}: removed", err=True)


@command.command("image")
def image_command() -> None:
    """Build the VMs' disk image, unless it already exists.

    \b
    Example:
      b2ct lab image
    """
    from b2ct.lab import image

    click.echo(image.ensure_guest_image(image.cache_folder(), _note_printer(False)).folder)
