"""Render a conventional kickstart for PXE, Foreman or Cobbler, without a probing %pre script.

Its commands and files are those that %pre would write, with the values of site.yml in place of
the placeholders.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.model import Erase, Family, ResolvedNode, Site
from b2ct.render.el import SUFFIX, problems
from b2ct.render.el.lint.storage import BY_ID
from b2ct.render.el.storage import raw_volumes
from b2ct.render.el.view import kickstart_view
from b2ct.render.environment import render_template
from b2ct.render.fragments import NumberedLine, kept_lines
from b2ct.render.logins import refuse_url_credentials
from b2ct.render.rendered import Hashes, Rendered
from b2ct.shared.network.target_files import mac_placeholder, nic_placeholder

#: The condition prefix that marks the lines for each firmware.
_FIRMWARE_CONDITIONS = {"bios": "bios", "uefi": "efi"}
#: The list of raw volumes for %post of the regular kickstart; a static one does not need it.
_VOLUMES_FILE = "/etc/b2ct/volumes"


def render_static(
    site: Site, hashes: Hashes, nodes: Sequence[ResolvedNode], firmware: str | None = None
) -> list[Rendered]:
    """Return a validated static kickstart for each node, for PXE, Foreman or Cobbler.

    A static kickstart has no %pre script that inspects the server, so site.yml must name every
    disk.

    :param firmware: ``bios`` or ``uefi``, which nodes with several disks need.

    :raises ProblemsError: with every problem of every node.
    """
    kickstarts: list[Rendered] = []
    all_problems: list[Problem] = []
    for node in nodes:
        path = f"{node.name}.{SUFFIX}"
        if refusals := [Problem(path, 0, *refusal) for refusal in _refusals(node, firmware)]:
            all_problems += refusals
            continue
        try:
            text = _render_text(site, hashes, node, firmware)
        except B2ctError as error:
            all_problems.append(Problem(path, 0, error.message, error.hint))
            continue
        refuse_url_credentials(text)
        kickstarts.append(Rendered(node.name, node.kind, node.release, path, text))
        all_problems += problems(kickstarts[-1])
    if all_problems:
        raise ProblemsError(all_problems)
    return kickstarts


def _refusals(node: ResolvedNode, firmware: str | None) -> Iterator[tuple[str, str]]:
    """Yield a reason and a hint for everything that rules out a static kickstart for a node."""
    if node.release.family is not Family.EL or node.release.legacy:
        yield (
            f"{node.name} is installed with {node.release.title}, which has no static kickstart",
            "name only nodes with Enterprise Linux 8 or later",
        )
        return
    for group in node.groups:
        setting = f"disks.{group.key}" if group.key else "disk"
        if group.disk is None or not all(drive.by_id for drive in group.disk.drives):
            yield (
                f"{setting} of {node.name} is not named by its ID, so a static kickstart could"
                " erase another disk, or another server's",
                f"write by_id: for each disk in site.yml, as ls {BY_ID} shows it on the server",
            )
        if group.kept:
            yield (
                f"a static kickstart would erase {', '.join(group.kept)} of {node.name}"
                " in spite of keep: true",
                "install this node from a USB key or ISO",
            )
        elif group.disk and group.disk.erase is not Erase.ANYTHING:
            yield (
                f"a static kickstart erases without looking, but {setting} of {node.name} has"
                f" erase: {group.disk.erase.value}",
                f"to consent, write erase: anything under {setting} in site.yml",
            )
    if node.several_disks and firmware is None:
        yield (
            f"{node.name} has several disks, so its boot partitions depend on the firmware",
            "add --firmware uefi or --firmware bios",
        )


def _render_text(site: Site, hashes: Hashes, node: ResolvedNode, firmware: str | None) -> str:
    """Render a node's static kickstart, resolving from site.yml what %pre would otherwise.

    The ``@{…}`` placeholders for disks and NICs are filled in, and the lines for the other firmware
    are dropped.
    """
    view = kickstart_view(site, node.release, node, hashes)
    (installation,) = view.nodes
    values = _placeholder_values(node)
    # Without such a line, NetworkManager gives a bond or bridge the address of one of its ports.
    unknown_macs = tuple(mac_placeholder(name) for name in node.used_nics if name not in node.macs)
    conditions = frozenset({_FIRMWARE_CONDITIONS[firmware]} if firmware else ())

    def resolve(lines: Iterable[str]) -> tuple[str, ...]:
        filled = (
            NumberedLine(0, _substitute(line, values))
            for line in lines
            if not line.endswith(unknown_macs)
        )
        return tuple(line.text for line in kept_lines(filled, conditions))

    fragments = {fragment.name: fragment.lines for fragment in installation.fragments}
    if not view.script:
        # b2ct deploy sets up both later; only the site's own script may need them earlier.
        view = replace(view, commands={**view.commands, "access": (), "later packages": ()})
    return render_template(
        "static.j2",
        view=view,
        network=resolve(_name_device_by_mac(node, line) for line in fragments["network.ks"]),
        storage=resolve(fragments["storage.ks"]),
        files=[
            replace(file, lines=resolve(file.lines))
            for file in installation.files
            if file.path != _VOLUMES_FILE
        ],
        groups={group.name: raw_volumes(group.volumes) for group in node.groups},
    )


def _placeholder_values(node: ResolvedNode) -> dict[str, str]:
    """Return, from site.yml, the placeholder values that %pre would look up on the server."""
    disks: dict[str, str] = {}
    for group in node.groups:
        if group.disk:
            for number, drive in enumerate(group.disk.drives, 1):
                disks[f"@{{disk:{group.name}-{number}}}"] = f"{BY_ID}{drive.by_id}"
    return {
        **disks,
        "@{disk}": next(iter(disks.values())),
        "@{disk:erased}": ",".join(disks.values()),
        "@{kickstart_sha256}": "unknown",
        **{nic_placeholder(name): name for name in node.used_nics},
        **{mac_placeholder(name): mac for name, mac in node.macs.items()},
    }


def _substitute(line: str, values: dict[str, str]) -> str:
    for placeholder, value in values.items():
        line = line.replace(placeholder, value)
    return line


def _name_device_by_mac(node: ResolvedNode, line: str) -> str:
    """Make a ``network`` line's ``--device`` name its NIC by MAC address, if that is known.

    Bond members are left alone, because they can only be given by name.
    """
    macs = {
        f"--device={nic_placeholder(name)} ": f"--device={mac} " for name, mac in node.macs.items()
    }
    return _substitute(line, macs)
