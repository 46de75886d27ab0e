"""Capture a system image of Enterprise Linux: a node installs its own packages anew, for the image.

``capture.sh`` does this on the node, and its beginning says why no file of the node is copied.
"""

from __future__ import annotations

import hashlib
import re
import shlex
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Final

from b2ct import __version__
from b2ct.errors import B2ctError
from b2ct.image.store import ARCHIVE, Image, Manifest, images_folder, store
from b2ct.model import Family, Release, ResolvedNode, Site
from b2ct.node.ssh_errors import diagnose
from b2ct.remote.connection import Connection, NodeBackend
from b2ct.render import choose_nodes
from b2ct.system.process import tied
from b2ct.text import debug
from b2ct.vendor.store import disk_errors, locked
from iso_builder.progress import Progress

#: For this service all file systems of the node are read-only, /home and /root are empty, and there
#: is no disk in /dev. At its end, also after an error, systemd removes its /var/tmp.
_SERVICE: Final = (
    *("systemd-run", "--quiet", "--wait", "--pipe", "--collect"),
    *("--property=ProtectSystem=strict", "--property=ProtectHome=yes"),
    *("--property=PrivateTmp=yes", "--property=PrivateDevices=yes"),
)
_SCRIPT: Final = Path(__file__).with_name("capture.sh")
#: ssh notices within 45 seconds that the network is gone.
_ALIVE: Final = ("-o", "ServerAliveInterval=15")
#: dnf's line about a package that it installs; it ends with the number of the package and of all.
_STEP: Final = re.compile(r"^  Installing +: .* (\d+)/(\d+) *$")
#: The boot loaders for BIOS and UEFI: a node has only the one for its own firmware.
BOOT_LOADERS: Final = (
    *("efibootmgr", "grub2-efi-x64", "grub2-pc", "grub2-tools", "grub2-tools-extra", "grubby"),
    "shim-x64",
)
_FAT_LIMIT: Final = 4 << 30
_CHUNK: Final = 1 << 20


@dataclass
class _System:
    """What ``capture.sh`` says of the new system. ``size`` and ``sha256`` are the archive's."""

    packages: dict[str, str] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)
    unpacked: int = 0
    size: int = 0
    sha256: str = ""


@dataclass(frozen=True)
class Captured:
    """A new image. ``left_out`` are the node's packages of other vendors, which it lacks."""

    image: Image
    left_out: tuple[str, ...]


def golden_node(site: Site, name: str) -> ResolvedNode:
    """Return the node of this name.

    :raises B2ctError: it is unknown, or no image can be captured from its release.
    """
    (node,) = choose_nodes(site, [name])
    if node.release.family is Family.DEBIAN:
        raise B2ctError(
            f"{name} is installed with {node.release.title}, whose images are not captured",
            f"build one from Debian's packages: b2ct image build SITE --release {node.release.id}",
        )
    if node.release.legacy:
        raise B2ctError(
            f"{name} is installed with {node.release.title}, of which there are no images",
            "choose a node with Enterprise Linux 8 or later",
        )
    return node


def capture(
    site: Site, node: ResolvedNode, connection: Connection, sockets: Path, progress: Progress
) -> Captured:
    """Capture an image from a node into the store; it replaces the older one of the same node.

    :param sockets: a folder for ssh.
    :raises B2ctError: the node does not answer, cannot install its packages again, or the
        connection is lost. The store is then as before.
    """
    connection = replace(connection, options=(*connection.options, *_ALIVE))
    # systemd expands variables in the arguments of a service; "$$" is a plain "$".
    script = _SCRIPT.read_text("utf-8").replace("$", "$$")
    backend = NodeBackend(connection, sockets, timeout_s=0)
    argv, typed = backend.call(
        shlex.join([*_SERVICE, "/bin/sh", "-c", script, "capture.sh", *BOOT_LOADERS])
    )
    folder = images_folder()
    with disk_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".making-", dir=folder) as temporary:
            made = Path(temporary) / "image"
            made.mkdir()
            with debug.timed("ssh", node.name, "capture.sh"):
                system = _receive(node, argv, typed, made / ARCHIVE, progress)
            origin = hashlib.sha256(f"{site.site.name} {node.name}".encode()).hexdigest()
            manifest = Manifest(
                release=node.release.id.value,
                recipe=origin[:16],
                inputs=system.sha256[:16],
                date=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
                size=system.size,
                unpacked=system.unpacked,
                files={ARCHIVE: system.sha256},
                packages=system.packages,
                b2ct=__version__,
            )
            with locked(folder / ".lock"):
                return Captured(store(made, manifest), tuple(system.left_out))


def _receive(
    node: ResolvedNode, argv: list[str], typed: bytes | None, out: Path, progress: Progress
) -> _System:
    """Run the script on the node, and write the archive that it sends to a file."""
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(
            tied(argv), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
        ) as running,
    ):
        assert running.stdin and running.stdout
        try:
            with suppress(BrokenPipeError):
                running.stdin.write(typed or b"")
                running.stdin.close()
            system = _read_lines(node, running.stdout, progress)
            received = 0
            digest = hashlib.sha256()
            with out.open("wb") as file:
                while chunk := running.stdout.read(_CHUNK):
                    file.write(chunk)
                    digest.update(chunk)
                    received += len(chunk)
                    progress(f"copying the system of {node.name}", received, system.size)
        except BaseException:
            running.terminate()
            raise
        system.sha256 = digest.hexdigest()
        code = running.wait()
        errors.seek(0)
        lines = errors.read().decode("utf-8", "replace").splitlines()
    if code or not system.size or received != system.size:
        raise _failed(node, code, [line.strip() for line in lines if line.strip()])
    return system


def _read_lines(node: ResolvedNode, stream: IO[bytes], progress: Progress) -> _System:
    """Read the lines before the archive; among them are those of dnf."""
    system = _System()
    for raw in stream:
        line = raw.decode("utf-8", "replace").rstrip("\n")
        if step := _STEP.match(line):
            installed, total = int(step[1]), int(step[2])
            progress(f"installing the packages of {node.name} anew", installed, total)
        if not line.startswith("b2ct "):
            continue
        _, kind, *words = line.split(" ")
        if kind == "system":
            _demand_release(node.name, node.release, *words)
        elif kind == "package":
            system.packages[words[0]] = words[1]
        elif kind == "without":
            system.left_out.append(words[0])
        elif kind == "unpacked":
            system.unpacked = int(words[0])
        elif kind == "archive":
            system.size = int(words[0])
            if system.size >= _FAT_LIMIT:
                raise B2ctError(
                    f"the system of {node.name} has {system.size / 1e9:.1f} GB when packed, but a"
                    " file on a USB key must be smaller than 4 GiB",
                    "choose a node with fewer packages",
                )
            break
    return system


def _demand_release(name: str, release: Release, vendor: str, major: str) -> None:
    # CentOS Stream calls itself "centos".
    if not release.vendor.startswith(vendor) or str(release.major) != major:
        raise B2ctError(
            f"{name} runs {vendor} {major}, but site.yml says {release.title}",
            "correct the release of the node in site.yml, or choose another node",
        )


def _failed(node: ResolvedNode, code: int, lines: list[str]) -> B2ctError:
    if code == 255:  # ssh's own, see connection.py
        errors = "\n".join(lines) or "the connection was lost"
        reason, remedy = diagnose(errors, f"ssh {node.address}")
        message = f"no image was captured from {node.name}: {reason}"
        return B2ctError(message, remedy or "try it again")
    told = [line for line in lines if line.startswith(("b2ct: ", "Error: ", "sudo: "))]
    reasons = told or lines[-3:] or ["the archive is incomplete"]
    return B2ctError(
        "\n  ".join([f"no image was captured from {node.name}:", *reasons[:6]]),
        "if packages are not found, their versions are no longer on the mirror: update the node,"
        " restart it, and try again",
    )
