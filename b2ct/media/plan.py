"""Choose the nodes of a medium, and plan its files and its boot menu."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from b2ct.errors import B2ctError
from b2ct.media.manifest import Manifest
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Family, Release, ReleaseId, ResolvedNode, Site
from b2ct.model.nodes.kernel import console_arguments
from b2ct.render import Hashes, Rendered, choose_nodes, render_all, render_site
from b2ct.render.debian.storage import beyond_preseed
from iso_builder.plan import BootEntry, MediaPlan

#: Folder of the kickstarts on a medium. ISO 9660 level 2: short names; lower case by Rock Ridge.
KICKSTART_DIR = "/b2ct"
MANIFEST_PATH = f"{KICKSTART_DIR}/manifest.json"
#: Anaconda loads this file by itself from a volume labelled OEMDRV (EL 7 and later).
OEMDRV_KICKSTART = "/ks.cfg"
_OEMDRV_SINCE = 7


@dataclass(frozen=True)
class Selection:
    """The nodes that one medium installs.

    ``releases`` are those of the nodes, the newest first. Only a key with system images can have
    several. A ``whole_site`` medium finds out by MAC address or DMI serial number which node a
    machine is, and asks questions on an unknown machine. ``left_out`` are nodes of other releases,
    which the command reports. ``run`` is that of the request.
    """

    site: Site
    releases: tuple[Release, ...]
    nodes: tuple[ResolvedNode, ...]
    whole_site: bool
    left_out: tuple[ResolvedNode, ...] = ()
    run: str = ""
    label_end: str = ""

    @property
    def label(self) -> str:
        """The volume label, by which the installer finds its medium among others in a server."""
        end = self.run[:8].upper() or self.label_end
        return self.site.site.label + (f"-{end}" if end else "")

    @property
    def release(self) -> Release:
        """The release that the medium boots."""
        return self.releases[0]

    @property
    def title(self) -> str:
        """The headline of the boot menu: the site, and the node where there is one only."""
        what = "all nodes" if self.whole_site else f"node {self.nodes[0].name}"
        return f"b2ct: site {self.site.site.name}, {what}"


def select_nodes(
    site: Site,
    request: MediumRequest,
    *,
    among: Iterable[Release] | None = None,
    several: bool = False,
) -> Selection:
    """Return the nodes of a medium.

    The request has either names or ``everything``. Without a release in it, the nodes may use only
    one of those in ``among`` (all, if None), unless the medium can install ``several``. Raises
    :class:`B2ctError` for unknown names and mixed releases.
    """
    names = request.nodes
    everything = request.everything
    release = request.release
    if everything == bool(names):
        raise B2ctError(
            "say which nodes to install", "name one or more nodes, or --all for the whole site"
        )
    chosen = choose_nodes(site, names or None)
    used = {node.release.id for node in chosen}
    allowed = {entry.id for entry in among} if among is not None else set(ReleaseId)
    candidates = [ident for ident in ReleaseId if ident in used & allowed]
    if release is not None:
        candidates = [ident for ident in candidates if ident is release]
    if not candidates:
        wanted = RELEASES[release].title if release else "a release that this installer supports"
        listed = ", ".join(f"{node.name} ({node.release.id})" for node in chosen[:8])
        raise B2ctError(
            f"no chosen node is installed with {wanted}: {listed}",
            "choose other nodes, another base, or change install.release in site.yml",
        )
    if len(candidates) > 1 and not several:
        raise B2ctError(
            f"the chosen nodes use several releases: {', '.join(candidates)}",
            "a USB key or ISO carries one installer: choose one with --release, or name the nodes",
        )
    unsorted_releases = [RELEASES[ident] for ident in candidates]
    releases = tuple(sorted(unsorted_releases, key=lambda entry: entry.major, reverse=True))
    nodes = tuple(node for node in chosen if node.release.id in candidates)
    left_out = tuple(node for node in chosen if node.release.id not in candidates)
    if names and left_out:
        listed = ", ".join(f"{node.name} ({node.release.id})" for node in left_out)
        raise B2ctError(
            f"{titles(releases)} does not install {listed}",
            "leave them out, or build their USB key or ISO from a base of their own release",
        )
    whole = everything or len(nodes) > 1
    return Selection(site, releases, nodes, whole, left_out, request.run)


def titles(releases: Iterable[Release]) -> str:
    """Return the titles of some releases: ``Debian 13 or Debian 12``."""
    return " or ".join(release.title for release in releases)


def require_release(selection: Selection, base_id: str | None, layout_major: int | None) -> None:
    """Refuse a base that cannot install the selection.

    ``base_id`` is the base's ID in the catalogue. For an ISO without an ID, for which the admin
    vouched, ``layout_major`` is the major release with that layout.
    """
    if base_id is not None and base_id in set(ReleaseId) and base_id != selection.release.id:
        raise B2ctError(
            f"the base is {base_id}, but {selection.nodes[0].name} is installed with "
            f"{selection.release.id}",
            f"use --base {selection.release.id}, or change the release in site.yml",
        )
    if base_id is None and layout_major is not None and layout_major != selection.release.major:
        raise B2ctError(
            f"the base is laid out as EL {layout_major}, but {selection.nodes[0].name} is "
            f"installed with {selection.release.id}",
            f"use --base {selection.release.id}",
        )


def refuse_kept_volumes(selection: Selection, request: MediumRequest) -> None:
    """Raise an error for nodes whose data a medium would erase that installs from a mirror."""
    holding = [node for node in selection.nodes if node.kept_by_image]
    if not holding:
        return
    listed = "; ".join(f"{node.name}: {', '.join(node.kept_by_image)}" for node in holding[:8])
    more = f"; and {len(holding) - 8} more nodes" if len(holding) > 8 else ""
    if selection.release.family is Family.DEBIAN:
        nodes = "--all" if request.everything else " ".join(request.nodes)
        release = f" --release {selection.release.id}" if request.release else ""
        hint = (
            "build a USB key with a system image, which keeps them: b2ct usb image"
            f" {selection.site.site.name} {nodes}{release} -o KEY.img"
        )
    else:
        hint = (
            f"no installer of {selection.release.title} keeps them: save the data elsewhere, and"
            " remove keep: true from site.yml; it keeps only whole entries of disks:"
        )
    raise B2ctError(
        "this installer erases the whole disk, but site.yml has volumes with keep: true"
        f" ({listed}{more})",
        hint,
    )


def refuse_for_preseed(selection: Selection) -> None:
    """Raise an error for nodes with disks that only a system image can install on Debian."""
    if beyond := beyond_preseed(selection.nodes):
        raise B2ctError(
            f"Debian's installer cannot set up these settings of site.yml: {beyond}",
            f"use a system image: b2ct usb image {selection.site.site.name} --all --from image",
        )


def render_selection(selection: Selection, hashes: Hashes) -> Rendered:
    """Render and validate the kickstart or preseed of the medium: a node's, or the whole site's."""
    site = selection.site
    if selection.whole_site:
        narrowed = site.narrowed({node.name for node in selection.nodes})
        rendered = render_site(narrowed, selection.release, hashes)
    else:
        rendered = render_all(site, hashes, [selection.nodes[0].name])[0]
    if not selection.run:
        return rendered
    return replace(rendered, text=f"{rendered.text}# b2ct install, run {selection.run}\n")


def text_path(rendered: Rendered) -> str:
    """Return the path of a kickstart or preseed on a medium that boots."""
    return f"{KICKSTART_DIR}/{rendered.path}"


def media_plan(
    selection: Selection,
    manifest: Manifest,
    texts: Iterable[Rendered],
    archives: Mapping[str, bytes],
) -> MediaPlan:
    """Return the plan of a medium that boots into its kickstart, or into its preseeds.

    :param archives: those with the preseeds by their paths, which are loaded after the initrd.
        The preseeds are also there as text files, so that an admin can read them.
    """
    install = selection.site.install
    files = {text_path(rendered): rendered.text.encode() for rendered in texts}
    kickstart_path = None if archives else next(iter(files))
    return MediaPlan(
        label=selection.label,
        title=selection.title,
        entries=menu(selection, kickstart_path, tuple(archives)),
        files={**archives, **files, MANIFEST_PATH: manifest.text().encode()},
        timeout_s=install.menu_timeout,
        serial=_menu_console(selection),
    )


def _menu_console(selection: Selection) -> str | None:
    """Return the serial console of a medium: that of all its nodes, else that of the site."""
    of_site = selection.site.install.serial_console
    consoles = {node.kernel.serial(of_site) for node in selection.nodes}
    return consoles.pop() if len(consoles) == 1 else of_site


def menu(
    selection: Selection, kickstart: str | None, initrds: tuple[str, ...] = ()
) -> tuple[BootEntry, ...]:
    """Return the entries of the boot menu. The first one, the default, needs no choice."""
    title = titles(selection.releases)

    def entry(ident: str, text: str, arguments: str = "") -> BootEntry:
        return BootEntry(ident, text, kickstart, arguments, initrds)

    def choosing(node: ResolvedNode) -> str:
        serial = node.kernel.serial(selection.site.install.serial_console)
        consoles: tuple[str, ...] = ()
        if serial != common:
            consoles = console_arguments(serial) or ("console=tty0",)
        return " ".join((f"b2ct.node={node.name}", *consoles))

    common = _menu_console(selection)
    if not selection.whole_site:
        node = selection.nodes[0]
        return (entry(node.name, f"Install {node.name} ({node.kind}, {title})"),)
    entries = [entry("b2ct-auto", f"Install this server ({title})")]
    entries += [
        entry(f"b2ct-{node.name}", f"Install {node.name} ({node.kind})", choosing(node))
        for node in selection.nodes
    ]
    if selection.site.install.ask:
        entries.append(entry("b2ct-ask", "Install another server (asks questions)", "b2ct.ask=1"))
    return tuple(entries)


def oemdrv_releases() -> tuple[Release, ...]:
    """Return the releases whose installer reads an OEMDRV volume."""
    return tuple(
        release
        for release in RELEASES.values()
        if release.family is Family.EL and release.major >= _OEMDRV_SINCE
    )


def oemdrv_files(rendered: Rendered, manifest: Manifest) -> dict[str, bytes]:
    """Return the files of an OEMDRV volume by their absolute path on it."""
    return {OEMDRV_KICKSTART: rendered.text.encode(), MANIFEST_PATH: manifest.text().encode()}
