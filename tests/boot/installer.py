"""Run the real Debian installer from a b2ct USB key, in a VM with a network and disks.

The VM reaches the host's package mirror through QEMU's user-mode network. The mirror's URL is read
from the host's apt configuration when a test runs.
"""

from __future__ import annotations

import dataclasses
import errno
import hashlib
import os
import re
import socket
import struct
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Self

from b2ct.downloads.catalogue import NetbootEntry, load_catalogue
from b2ct.downloads.netboot import archive_address, fetch_netboot
from b2ct.downloads.resolve import VerifiedBase, resolve_base
from b2ct.downloads.store import Store
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.media.debian import build_debian_usb_key
from b2ct.media.make import prepare_medium
from b2ct.media.request import MediumRequest
from b2ct.render import Hashes, Rendered
from iso_builder.cpio import newc
from tests.boot.archive import GATEWAY, ProxyArchive
from tests.boot.installer_parts import missing_components_archive
from tests.boot.qemu import QemuVm, VmError

#: The release that is installed unless a test names another.
RELEASE = "debian-13"
#: The DNS server and the subnet of QEMU's user-mode network.
NAME_SERVER = "10.0.2.3"
SUBNET = "10.0.2.0/24"
#: The block size of the file systems that hold the tests' files; holes are aligned to it.
_FS_BLOCK_BYTES = 4096
#: Installer components for file systems, disks and boot loaders that no test site uses.
_UNUSED_COMPONENTS = frozenset(
    {
        "btrfs-progs-udeb",
        "depthcharge-tools-installer",
        "jfsutils-udeb",
        "kickseed-common",
        "libisns-udeb",
        "mdadm-udeb",
        "nobootloader",
        "open-iscsi-udeb",
        "os-prober-udeb",
        "partman-auto-raid",
        "partman-btrfs",
        "partman-cros",
        "partman-iscsi",
        "partman-jfs",
        "partman-md",
    }
)
_KEYRING_INITRD = "/b2ct/trust.img"
_COMPONENTS_INITRD = "/b2ct/parts.img"
_CA_INITRD = "/b2ct/ca.img"


def installer_base(release: str) -> VerifiedBase:
    """Return the verified netboot installer of a release; download it if it is not stored."""
    try:
        return resolve_base(f"{release}-netboot")
    except B2ctError:
        fetch_netboot(_catalogue_entry(release), Store())
        return resolve_base(f"{release}-netboot")


def host_mirror(release: str = RELEASE) -> str:
    """Return the URL of the mirror from which this host gets Debian packages."""
    return archive_address(_catalogue_entry(release), None).rstrip("/")


def proxy_archive(release: str = RELEASE, *, lean: bool = False) -> ProxyArchive:
    """Return an archive for guests that proxies the host's mirror.

    A ``lean`` archive omits the components that the test sites do not use. The installer loads
    every available component and calls each at every partitioning step, which takes half of an
    emulated VM's time. The full installation (test_install.py) uses all components.
    """
    without = _UNUSED_COMPONENTS if lean else ()
    return ProxyArchive(host_mirror(release), _catalogue_entry(release).suite, without=without)


def _catalogue_entry(release: str) -> NetbootEntry:
    entry = load_catalogue().get(f"{release}-netboot")
    assert isinstance(entry, NetbootEntry)
    return entry


@dataclass(frozen=True)
class SiteUsbKey:
    """A USB key image for the whole site, and the preseed on it."""

    image: Path
    rendered: Rendered
    supplied: bool  #: whether components that the mirror lacks were added


def build_site_usb_key(
    folder: Path,
    site_text: str,
    hashes: Hashes,
    mirror: ProxyArchive,
    arguments: str = "",
    *,
    release: str = RELEASE,
    complete: bool = True,
    with_local_cas: bool = False,
) -> SiteUsbKey:
    """Build the site's USB key; ``arguments`` are added to every entry's kernel command line.

    ``complete`` adds the installer components that the mirror lacks. ``with_local_cas`` adds this
    host's local CA certificates, which the guest also needs behind a proxy that intercepts TLS.

    All additions are extra initrds. One of them always makes the installer trust the key of
    ``mirror``.
    """
    site_file = folder / "site.yml"
    site_file.write_text(site_text)
    base = installer_base(release)
    assert base.netboot is not None
    site = load_site(site_file).without_requirements()
    prepared = prepare_medium(site, hashes, MediumRequest(everything=True), base, kind="usb")
    components = (
        missing_components_archive(base.netboot.initrd, mirror.local, mirror.suite)
        if complete
        else None
    )
    plan = prepared.plan
    files = {**plan.files, _KEYRING_INITRD: mirror.trust}
    extra_initrds = [_KEYRING_INITRD]
    if components:
        files[_COMPONENTS_INITRD] = components.read_bytes()
        extra_initrds.append(_COMPONENTS_INITRD)
    if with_local_cas and (ca_archive := local_ca_archive()):
        files[_CA_INITRD] = ca_archive
        extra_initrds.append(_CA_INITRD)
    # The mirror's index may have no module components for the installer's kernel.
    extra_arguments = ("anna/no_kernel_modules=true",) if components else ()
    entries = tuple(
        dataclasses.replace(
            entry,
            initrds=(*extra_initrds, *entry.initrds),
            arguments=" ".join((entry.arguments, arguments, *extra_arguments)).strip(),
        )
        for entry in plan.entries
    )
    image = folder / "key.img"
    build_debian_usb_key(
        base.netboot, image, dataclasses.replace(plan, files=files, entries=entries)
    )
    return SiteUsbKey(image, prepared.rendered, components is not None)


def local_ca_archive() -> bytes:
    """Return a cpio archive of this host's locally added CA certificates; empty if none.

    The installer's wget finds them by their OpenSSL hash, and bootstrap-base copies the ``*.crt``
    files of that folder into the new system.
    """
    files: dict[str, bytes] = {}
    links: dict[str, str] = {}
    for certificate in sorted(Path("/usr/local/share/ca-certificates").rglob("*.crt")):
        name = f"etc/ssl/certs/{certificate.name}"
        files[name] = certificate.read_bytes()
        argv = ["openssl", "x509", "-noout", "-hash", "-in", str(certificate)]
        subject_hash = subprocess.run(
            argv, capture_output=True, text=True, check=True
        ).stdout.strip()
        links[f"etc/ssl/certs/{subject_hash}.0"] = certificate.name
    return newc(files, links=links) if files else b""


class SystemLog:
    """Collects the installer's syslog over UDP; the kernel ``arguments`` make a guest send it."""

    def __init__(self, target: Path) -> None:
        self.target = target
        self._mark_offset = 0
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 0))
        self.arguments = f"log_host={GATEWAY} log_port={self._socket.getsockname()[1]}"
        self._thread = threading.Thread(target=self._collect, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        # An empty datagram ends the receiving thread; closing the socket would not wake it.
        self._socket.sendto(b"", self._socket.getsockname())
        self._thread.join(10)
        self._socket.close()

    def mark(self) -> None:
        """Make ``text`` ignore everything logged so far, for example before the next VM starts."""
        self._mark_offset = self.target.stat().st_size if self.target.exists() else 0

    def text(self) -> str:
        """Everything logged since the last mark."""
        if not self.target.exists():
            return ""
        return self.target.read_bytes()[self._mark_offset :].decode("utf-8", "replace")

    def _collect(self) -> None:
        """Write each syslog datagram to the file, without its priority, until an empty one."""
        with self.target.open("wb") as log:
            while message := self._socket.recv(65535):
                log.write(re.sub(rb"^<\d+>", b"", message).rstrip(b"\0\n") + b"\n")
                log.flush()


def wait_for_log(log: SystemLog, pattern: str, vm: QemuVm, *, limit_s: float) -> None:
    """Wait until the guest has logged ``pattern``; fail if the VM ends or the time runs out.

    The QMP query only serves to raise an error once QEMU has exited.
    """
    expression = re.compile(pattern)
    deadline = vm.deadline(limit_s)
    while not expression.search(log.text()):
        if deadline.over:
            tail = "\n".join(log.text().splitlines()[-25:])
            raise VmError(f"no {pattern!r} in the log after {limit_s:.0f} s:\n{tail}")
        vm.qmp("query-status")
        time.sleep(1)


def blank_disk(path: Path, gib: int) -> Path:
    """Make a sparse disk."""
    with path.open("wb") as disk:
        disk.truncate(gib << 30)
    return path


def sparse_file_digest(path: Path) -> str:
    """Return a hash of a sparse file's size and of its non-zero blocks with their offsets.

    The file system may report other data regions after writeback, so blocks of zeros always count
    as holes.
    """
    hasher = hashlib.sha256(str(path.stat().st_size).encode())
    zeros = bytes(_FS_BLOCK_BYTES)
    with path.open("rb") as file:
        end = 0
        while True:
            try:
                start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:  # no more data
                    raise
                return hasher.hexdigest()
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            file.seek(start)
            for offset in range(start, end, _FS_BLOCK_BYTES):
                block = file.read(min(_FS_BLOCK_BYTES, end - offset))
                if block != zeros[: len(block)]:
                    hasher.update(f"{offset}:".encode())
                    hasher.update(block)


@dataclass(frozen=True)
class VolumeGroup:
    """The LVM metadata at the start of a physical volume."""

    name: str
    tags: tuple[str, ...]
    extent_bytes: int
    extents: dict[str, int]  #: number of extents by logical volume
    first_extents: dict[str, int]  #: first extent by logical volume
    first_extent_byte: int  #: byte offset of extent 0 in the physical volume


def read_volume_group(disk: Path, offset: int) -> VolumeGroup:
    """Read the LVM metadata of the physical volume at ``offset`` bytes of a disk.

    In LVM2's on-disk format, the label is in sector 1 and the metadata area starts at byte 4096.
    From its byte 40, the area's header gives the offset and size of the current metadata text.
    """
    with disk.open("rb") as file:
        file.seek(offset + 512)
        assert file.read(8) == b"LABELONE", "no LVM physical volume"
        file.seek(offset + 4096 + 40)
        text_offset, size = struct.unpack("<QQ", file.read(16))
        file.seek(offset + 4096 + text_offset)
        text = file.read(size).decode("ascii").rstrip("\0\n")
    group_text, _, volumes_text = text.partition("logical_volumes {")
    sizes = {}
    starts = {}
    for name, body in re.findall(r"\n(\S+) \{\n(id = .*?)\n\}\n\}?", volumes_text, re.DOTALL):
        sizes[name] = sum(int(count) for count in re.findall(r"extent_count = (\d+)", body))
        starts[name] = int(re.findall(r'"pv0", (\d+)', body)[0])
    extent_bytes = int(re.findall(r"extent_size = (\d+)", group_text)[0]) * 512
    tags = re.findall(r"^tags = \[(.*)\]", group_text, re.MULTILINE)
    return VolumeGroup(
        name=text.split(" ", 1)[0],
        tags=tuple(re.findall(r'"([^"]+)"', tags[0])) if tags else (),
        extent_bytes=extent_bytes,
        extents=sizes,
        first_extents=starts,
        first_extent_byte=int(re.findall(r"pe_start = (\d+)", group_text)[0]) * 512,
    )
