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
from b2ct.render.debian.storage import unsupported_by_preseed
from iso_builder.plan import BootEntry, MediaPlan

#: The folder of the kickstarts on a medium. Names are short for ISO 9660 level 2; Rock Ridge keeps
#: them in lower case.
KICKSTART_DIR = "/b2ct"
MANIFEST_PATH = f"{KICKSTART_DIR}/manifest.json"
#: Anaconda loads this file by itself from a volume labelled OEMDRV (EL 7 and later).
OEMDRV_KICKSTART = "/ks.cfg"
_OEMDRV_MIN_MAJOR = 7


@dataclass(frozen=True)
class NodeSelection:
    """The nodes that one medium installs.

    ``releases`` are the nodes' releases, newest first; only a medium with system images can have
    several. A ``whole_site`` medium identifies a server by MAC address or DMI serial number, and
    asks questions on an unknown server. ``left_out`` are nodes of other releases, which the command
    reports. ``run`` is the ID of a single-use medium, and empty otherwise.
    """

    site: Site
    releases: tuple[Release, ...]
    nodes: tuple[ResolvedNode, ...]
    whole_site: bool
    left_out: tuple[ResolvedNode, ...] = ()
    run: str = ""
    label_suffix: str = ""

    @property
    def label(self) -> str:
        """The volume label, by which the installer finds its medium among a server's disks.

        It is the site's label, followed by the start of a single-use medium's ID (``run``), or else
        by ``label_suffix``.
        """
        suffix = self.run[:8].upper() or self.label_suffix
        return self.site.site.label + (f"-{suffix}" if suffix else "")

    @property
    def release(self) -> Release:
        """The release that the medium boots."""
        return self.releases[0]

    @property
    def title(self) -> str:
        """The boot menu's headline: the site, and the node if the medium is for only one."""
        scope = "all nodes" if self.whole_site else f"node {self.nodes[0].name}"
        return f"b2ct: site {self.site.site.name}, {scope}"


def select_nodes(
    site: Site,
    request: MediumRequest,
    *,
    among: Iterable[Release] | None = None,
    several: bool = False,
) -> NodeSelection:
    """Select the nodes that a medium installs, and their releases.

    A request without node names is for the whole site. Only releases in ``among`` count (all, if
    None). Unless the request names a release or the medium can install ``several``, the nodes must
    share one release.

    :raises B2ctError: for unknown names and mixed releases.
    """
    names = request.nodes
    release = request.release
    if request.everything and names:
        raise B2ctError("--all goes with no node names", "leave out the names, or --all")
    requested_nodes = choose_nodes(site, names or None)
    node_releases = {node.release.id for node in requested_nodes}
    allowed_releases = (
        {candidate.id for candidate in among} if among is not None else set(ReleaseId)
    )
    candidates = [
        release_id for release_id in ReleaseId if release_id in node_releases & allowed_releases
    ]
    if release is not None:
        candidates = [release_id for release_id in candidates if release_id is release]
    if not candidates:
        release_title = (
            RELEASES[release].title if release else "a release that this installer supports"
        )
        node_list = ", ".join(f"{node.name} ({node.release.id})" for node in requested_nodes[:8])
        raise B2ctError(
            f"no chosen node is installed with {release_title}: {node_list}",
            "choose other nodes, another base, or change install.release in site.yml",
        )
    if len(candidates) > 1 and not several:
        raise B2ctError(
            f"the chosen nodes use several releases: {', '.join(candidates)}",
            "a USB key or ISO carries one installer: choose one with --release, or name the nodes",
        )
    unsorted_releases = [RELEASES[release_id] for release_id in candidates]
    releases = tuple(sorted(unsorted_releases, key=lambda candidate: candidate.major, reverse=True))
    nodes = tuple(node for node in requested_nodes if node.release.id in candidates)
    left_out = tuple(node for node in requested_nodes if node.release.id not in candidates)
    if names and left_out:
        node_list = ", ".join(f"{node.name} ({node.release.id})" for node in left_out)
        raise B2ctError(
            f"{release_titles(releases)} does not install {node_list}",
            "leave them out, or build their USB key or ISO from a base of their own release",
        )
    whole_site = not names or len(nodes) > 1
    return NodeSelection(site, releases, nodes, whole_site, left_out, request.run)


def release_titles(releases: Iterable[Release]) -> str:
    """Return the titles of some releases as one text: ``Debian 13 or Debian 12``."""
    return " or ".join(release.title for release in releases)


def require_release(
    selection: NodeSelection, base_id: str | None, layout_major: int | None
) -> None:
    """Raise if the base medium cannot install the selected nodes' release.

    ``base_id`` is the base's ID in the catalogue. For an ISO that the admin has added without an
    ID, ``layout_major`` is the major release that its layout indicates.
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


def refuse_kept_volumes(selection: NodeSelection, request: MediumRequest) -> None:
    """Raise if installing from a mirror would erase volumes that have ``keep: true``."""
    affected_nodes = [node for node in selection.nodes if node.kept_by_image]
    if not affected_nodes:
        return
    volume_list = "; ".join(
        f"{node.name}: {', '.join(node.kept_by_image)}" for node in affected_nodes[:8]
    )
    more_nodes = f"; and {len(affected_nodes) - 8} more nodes" if len(affected_nodes) > 8 else ""
    if selection.release.family is Family.DEBIAN:
        node_args = " ".join(request.nodes) or "--all"
        release_arg = f" --release {selection.release.id}" if request.release else ""
        hint = (
            "build a USB key with a system image, which keeps them: b2ct usb image"
            f" {selection.site.site.name} {node_args}{release_arg} -o KEY.img"
        )
    else:
        hint = (
            f"no installer of {selection.release.title} keeps them: save the data elsewhere, and"
            " remove keep: true from site.yml; it keeps only whole entries of disks:"
        )
    raise B2ctError(
        "this installer erases the whole disk, but site.yml has volumes with keep: true"
        f" ({volume_list}{more_nodes})",
        hint,
    )


def refuse_for_preseed(selection: NodeSelection) -> None:
    """Raise if nodes have disk settings that on Debian only a system image can install."""
    if unsupported := unsupported_by_preseed(selection.nodes):
        raise B2ctError(
            f"Debian's installer cannot set up these settings of site.yml: {unsupported}",
            f"use a system image: b2ct usb image {selection.site.site.name} --all --from image",
        )


def render_selection(selection: NodeSelection, hashes: Hashes) -> Rendered:
    """Render and validate the kickstart or preseed of the medium: a node's, or the whole site's.

    A single-use medium appends its ID (``run``) as a comment, so that the systems it has installed
    can be identified.
    """
    site = selection.site
    if selection.whole_site:
        narrowed = site.narrowed({node.name for node in selection.nodes})
        rendered = render_site(narrowed, selection.release, hashes)
    else:
        rendered = render_all(site, hashes, [selection.nodes[0].name])[0]
    if not selection.run:
        return rendered
    return replace(rendered, text=f"{rendered.text}# b2ct install, run {selection.run}\n")


def answer_file_path(rendered: Rendered) -> str:
    """Return the path of a kickstart or preseed on a bootable medium."""
    return f"{KICKSTART_DIR}/{rendered.path}"


def media_plan(
    selection: NodeSelection,
    manifest: Manifest,
    answer_files: Iterable[Rendered],
    archives: Mapping[str, bytes],
) -> MediaPlan:
    """Return the plan of a medium that boots into its kickstart, or into its preseeds.

    ``archives`` are the cpio archives with the preseeds, by path, which are loaded after the
    initrd. Without any, the first answer file is the kickstart. The medium also has the preseeds as
    text files, so that an admin can read them.
    """
    install = selection.site.install
    files = {answer_file_path(rendered): rendered.text.encode() for rendered in answer_files}
    kickstart_path = None if archives else next(iter(files))
    return MediaPlan(
        label=selection.label,
        title=selection.title,
        entries=boot_menu(selection, kickstart_path, tuple(archives)),
        files={**archives, **files, MANIFEST_PATH: manifest.text().encode()},
        timeout_s=install.menu_timeout,
        serial=_menu_console(selection),
    )


def _menu_console(selection: NodeSelection) -> str | None:
    """Return the boot menu's serial console: the one all nodes share, or else the site's."""
    site_console = selection.site.install.serial_console
    consoles = {node.kernel.serial(site_console) for node in selection.nodes}
    return consoles.pop() if len(consoles) == 1 else site_console


def boot_menu(
    selection: NodeSelection, kickstart: str | None, initrds: tuple[str, ...] = ()
) -> tuple[BootEntry, ...]:
    """Return the entries of the boot menu. The first, the default, needs no user input.

    A single node's medium has one entry. A site's medium has one that detects the server, one for
    each node, and optionally one that asks questions. ``kickstart`` and ``initrds`` are paths on
    the medium.
    """
    title = release_titles(selection.releases)

    def boot_entry(ident: str, text: str, arguments: str = "") -> BootEntry:
        return BootEntry(ident, text, kickstart, arguments, initrds)

    def node_arguments(node: ResolvedNode) -> str:
        """Return the kernel arguments that select a node, and its console if that differs.

        A node without a serial console gets ``console=tty0`` if the menu has one.
        """
        serial = node.kernel.serial(selection.site.install.serial_console)
        consoles: tuple[str, ...] = ()
        if serial != menu_console:
            consoles = console_arguments(serial) or ("console=tty0",)
        return " ".join((f"b2ct.node={node.name}", *consoles))

    menu_console = _menu_console(selection)
    if not selection.whole_site:
        node = selection.nodes[0]
        return (boot_entry(node.name, f"Install {node.name} ({node.kind}, {title})"),)
    entries = [boot_entry("b2ct-auto", f"Install this server ({title})")]
    entries += [
        boot_entry(f"b2ct-{node.name}", f"Install {node.name} ({node.kind})", node_arguments(node))
        for node in selection.nodes
    ]
    if selection.site.install.ask:
        entries.append(
            boot_entry("b2ct-ask", "Install another server (asks questions)", "b2ct.ask=1")
        )
    return tuple(entries)


def oemdrv_releases() -> tuple[Release, ...]:
    """Return the releases whose installer reads an OEMDRV volume."""
    return tuple(
        release
        for release in RELEASES.values()
        if release.family is Family.EL and release.major >= _OEMDRV_MIN_MAJOR
    )


def oemdrv_files(rendered: Rendered, manifest: Manifest) -> dict[str, bytes]:
    """Return the files of an OEMDRV volume by their absolute path on it."""
    return {OEMDRV_KICKSTART: rendered.text.encode(), MANIFEST_PATH: manifest.text().encode()}
