"""Capture an Enterprise Linux image: a node installs its packages again into a new system.

``capture.sh`` does this on the node. Its header explains why no file of the node is copied.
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
from b2ct.downloads.store import disk_errors, locked
from b2ct.errors import B2ctError
from b2ct.image.store import TARBALL_FILE, Image, Manifest, add_to_store, images_folder
from b2ct.model import Family, Release, ResolvedNode, Site
from b2ct.remote.connection import Connection, NodeBackend
from b2ct.render import choose_nodes
from b2ct.shared.node.ssh_errors import explain
from b2ct.system.process import tied
from b2ct.text import debug
from iso_builder.progress import Progress

#: For this service all file systems of the node are read-only, /home and /root are empty, and there
#: is no disk in /dev. At its end, also after an error, systemd removes its /var/tmp.
_SYSTEMD_RUN: Final = (
    *("systemd-run", "--quiet", "--wait", "--pipe", "--collect"),
    *("--property=ProtectSystem=strict", "--property=ProtectHome=yes"),
    *("--property=PrivateTmp=yes", "--property=PrivateDevices=yes"),
)
_SCRIPT: Final = Path(__file__).with_name("capture.sh")
#: ssh notices within 45 seconds that the network is gone.
_SSH_KEEPALIVE: Final = ("-o", "ServerAliveInterval=15")
#: dnf's progress line for a package; it ends with "number/total".
_DNF_PROGRESS_LINE: Final = re.compile(r"^  Installing +: .* (\d+)/(\d+) *$")
#: The boot loaders for BIOS and UEFI: a node has only the one for its own firmware.
BOOT_LOADERS: Final = (
    *("efibootmgr", "grub2-efi-x64", "grub2-pc", "grub2-tools", "grub2-tools-extra", "grubby"),
    "shim-x64",
)
_FAT_MAX_FILE_BYTES: Final = 4 << 30
_CHUNK_BYTES: Final = 1 << 20


@dataclass
class _CaptureReport:
    """What ``capture.sh`` reports about the new system.

    ``size`` and ``sha256`` describe the archive.
    """

    packages: dict[str, str] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)
    unpacked: int = 0
    size: int = 0
    sha256: str = ""


@dataclass(frozen=True)
class CapturedImage:
    """A captured image, and the node's third-party packages that were ``left_out`` of it."""

    image: Image
    left_out: tuple[str, ...]


def golden_node(site: Site, name: str) -> ResolvedNode:
    """Return the named node, after checking that an image can be captured from it.

    :raises B2ctError: the node is unknown, or no image can be captured from its release.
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
) -> CapturedImage:
    """Capture a node's image into the store, replacing the node's previous image.

    The node runs ``capture.sh``, which installs its packages into a fresh system and sends that
    back as an archive. ``sockets`` is the folder for ssh's control sockets.

    :raises B2ctError: the node does not answer, cannot install its packages again, or the
    connection is lost. The store is then as before.
    """
    connection = replace(connection, options=(*connection.options, *_SSH_KEEPALIVE))
    # systemd expands variables in the arguments of a service; "$$" is a plain "$".
    script = _SCRIPT.read_text("utf-8").replace("$", "$$")
    backend = NodeBackend(connection, sockets, timeout_s=0)
    argv, stdin = backend.call(
        shlex.join([*_SYSTEMD_RUN, "/bin/sh", "-c", script, "capture.sh", *BOOT_LOADERS])
    )
    store_dir = images_folder()
    with disk_errors(store_dir):
        store_dir.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".making-", dir=store_dir) as temporary:
            image_dir = Path(temporary) / "image"
            image_dir.mkdir()
            with debug.timed("ssh", node.name, "capture.sh"):
                report = _receive_archive(node, argv, stdin, image_dir / TARBALL_FILE, progress)
            origin_hash = hashlib.sha256(f"{site.site.name} {node.name}".encode()).hexdigest()
            manifest = Manifest(
                release=node.release.id.value,
                recipe=origin_hash[:16],
                inputs=report.sha256[:16],
                date=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
                size=report.size,
                unpacked=report.unpacked,
                files={TARBALL_FILE: report.sha256},
                packages=report.packages,
                b2ct=__version__,
            )
            with locked(store_dir / ".lock"):
                return CapturedImage(add_to_store(image_dir, manifest), tuple(report.left_out))


def _receive_archive(
    node: ResolvedNode, argv: list[str], stdin: bytes | None, archive_path: Path, progress: Progress
) -> _CaptureReport:
    """Run ``capture.sh`` on the node, save the archive that it sends, and return its report."""
    with (
        tempfile.TemporaryFile() as stderr_file,
        subprocess.Popen(
            tied(argv), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr_file
        ) as ssh,
    ):
        assert ssh.stdin and ssh.stdout
        try:
            with suppress(BrokenPipeError):
                ssh.stdin.write(stdin or b"")
                ssh.stdin.close()
            report = _read_report(node, ssh.stdout, progress)
            received_bytes = 0
            digest = hashlib.sha256()
            with archive_path.open("wb") as file:
                while chunk := ssh.stdout.read(_CHUNK_BYTES):
                    file.write(chunk)
                    digest.update(chunk)
                    received_bytes += len(chunk)
                    progress(f"copying the system of {node.name}", received_bytes, report.size)
        except BaseException:
            ssh.terminate()
            raise
        report.sha256 = digest.hexdigest()
        exit_code = ssh.wait()
        stderr_file.seek(0)
        stderr_lines = stderr_file.read().decode("utf-8", "replace").splitlines()
    if exit_code or not report.size or received_bytes != report.size:
        raise _capture_error(
            node, exit_code, [line.strip() for line in stderr_lines if line.strip()]
        )
    return report


def _read_report(node: ResolvedNode, stream: IO[bytes], progress: Progress) -> _CaptureReport:
    """Parse the text that ``capture.sh`` prints before the archive, and show dnf's progress.

    Its own lines have the form ``b2ct KIND FIELD...``. Reading stops after ``b2ct archive SIZE``,
    so the rest of ``stream`` is the archive.
    """
    report = _CaptureReport()
    for raw in stream:
        line = raw.decode("utf-8", "replace").rstrip("\n")
        if step := _DNF_PROGRESS_LINE.match(line):
            installed, total = int(step[1]), int(step[2])
            progress(f"installing the packages of {node.name} anew", installed, total)
        if not line.startswith("b2ct "):
            continue
        _, kind, *fields = line.split(" ")
        if kind == "system":
            _require_release(node.name, node.release, *fields)
        elif kind == "package":
            report.packages[fields[0]] = fields[1]
        elif kind == "without":
            report.left_out.append(fields[0])
        elif kind == "unpacked":
            report.unpacked = int(fields[0])
        elif kind == "archive":
            report.size = int(fields[0])
            if report.size >= _FAT_MAX_FILE_BYTES:
                raise B2ctError(
                    f"the system of {node.name} has {report.size / 1e9:.1f} GB when packed, but a"
                    " file on a USB key must be smaller than 4 GiB",
                    "choose a node with fewer packages",
                )
            break
    return report


def _require_release(node_name: str, release: Release, vendor: str, major: str) -> None:
    """Raise an error unless the node runs the distribution and version that site.yml says."""
    # CentOS Stream calls itself "centos".
    if not release.vendor.startswith(vendor) or str(release.major) != major:
        raise B2ctError(
            f"{node_name} runs {vendor} {major}, but site.yml says {release.title}",
            "correct the release of the node in site.yml, or choose another node",
        )


def _capture_error(node: ResolvedNode, exit_code: int, stderr_lines: list[str]) -> B2ctError:
    """Return the error for a failed capture, from ssh's exit code and stderr."""
    if exit_code == 255:  # ssh itself failed, see connection.py
        errors = "\n".join(stderr_lines) or "the connection was lost"
        failure = explain(errors, f"ssh {node.address}")
        message = f"no image was captured from {node.name}: {failure.reason}"
        return B2ctError(message, failure.remedy or "try it again")
    error_lines = [
        line for line in stderr_lines if line.startswith(("b2ct: ", "Error: ", "sudo: "))
    ]
    reasons = error_lines or stderr_lines[-3:] or ["the archive is incomplete"]
    return B2ctError(
        "\n  ".join([f"no image was captured from {node.name}:", *reasons[:6]]),
        "if packages are not found, their versions are no longer on the mirror: update the node,"
        " restart it, and try again",
    )
