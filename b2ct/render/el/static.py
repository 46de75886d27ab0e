"""A conventional kickstart for sites with PXE, Foreman or Cobbler: no script looks at the server.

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
from b2ct.render.el.view import kickstart
from b2ct.render.environment import render_template
from b2ct.render.fragments import NumberedLine, kept_lines
from b2ct.render.logins import refuse_logins
from b2ct.render.parts import card, card_mac
from b2ct.render.rendered import Hashes, Rendered

#: The condition of the lines for each firmware.
_CONDITIONS = {"bios": "bios", "uefi": "efi"}
#: %post of the other kickstart creates the volumes of this list.
_VOLUMES_FILE = "/etc/b2ct/volumes"


def render_static(
    site: Site, hashes: Hashes, nodes: Sequence[ResolvedNode], firmware: str | None = None
) -> list[Rendered]:
    """Return the validated static kickstart of each node.

    :param firmware: ``bios`` or ``uefi``; needed for nodes with several disks.
    :raises ProblemsError: with every problem of every node.
    """
    texts: list[Rendered] = []
    found: list[Problem] = []
    for node in nodes:
        path = f"{node.name}.{SUFFIX}"
        if refusals := [Problem(path, 0, *refusal) for refusal in _refusals(node, firmware)]:
            found += refusals
            continue
        try:
            text = _text(site, hashes, node, firmware)
        except B2ctError as error:
            found.append(Problem(path, 0, error.message, error.hint))
            continue
        refuse_logins(text)
        texts.append(Rendered(node.name, node.kind, node.release, path, text))
        found += problems(texts[-1])
    if found:
        raise ProblemsError(found)
    return texts


def _refusals(node: ResolvedNode, firmware: str | None) -> Iterator[tuple[str, str]]:
    """Yield why a node can have no static kickstart, each with its remedy."""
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


def _text(site: Site, hashes: Hashes, node: ResolvedNode, firmware: str | None) -> str:
    view = kickstart(site, node.release, node, hashes)
    (installation,) = view.nodes
    values = _values(node)
    conditions = frozenset({_CONDITIONS[firmware]} if firmware else ())

    def resolved(lines: Iterable[str]) -> tuple[str, ...]:
        filled = (NumberedLine(0, _fill(line, values)) for line in lines)
        return tuple(line.text for line in kept_lines(filled, conditions))

    fragments = {fragment.name: fragment.lines for fragment in installation.fragments}
    if not view.script:
        # b2ct deploy does both; only the site's script may need them earlier.
        view = replace(view, commands={**view.commands, "access": (), "later packages": ()})
    return render_template(
        "static.j2",
        view=view,
        network=resolved(_by_mac(node, line) for line in fragments["network.ks"]),
        storage=resolved(fragments["storage.ks"]),
        files=[
            replace(file, lines=resolved(file.lines))
            for file in installation.files
            if file.path != _VOLUMES_FILE
        ],
        groups={group.name: raw_volumes(group.volumes) for group in node.groups},
    )


def _values(node: ResolvedNode) -> dict[str, str]:
    """Return the placeholders with the values that %pre would look up on the server."""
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
        **{card(name): name for name in node.used_cards},
        **{card_mac(name): mac for name, mac in node.macs.items()},
    }


def _fill(line: str, values: dict[str, str]) -> str:
    for placeholder, value in values.items():
        line = line.replace(placeholder, value)
    return line


def _by_mac(node: ResolvedNode, line: str) -> str:
    """Name the NIC of a ``network`` line by its MAC address; a bond's members need names."""
    macs = {f"--device={card(name)} ": f"--device={mac} " for name, mac in node.macs.items()}
    return _fill(line, macs)
