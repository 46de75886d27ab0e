"""A real Debian kernel, and a small initrd that reports what the booted guest finds.

``probe-init.sh`` next to this file documents the output; :mod:`tests.boot.probe` parses it.
"""

from __future__ import annotations

import gzip
import hashlib
import lzma
import re
from collections.abc import Iterator
from pathlib import Path

from tests.support.media.bases import make_once

INIT = Path(__file__).with_name("probe-init.sh")
#: Kernel modules for CD-ROMs on AHCI and virtio-scsi, USB and virtio disks, a NIC, and the file
#: systems of b2ct's media.
_MODULES = (
    "ahci sd_mod sr_mod xhci-pci usb-storage virtio_pci virtio_blk virtio_scsi "
    "virtio_net isofs vfat nls_cp437 nls_ascii"
)
_APPLETS = "cat cut dmesg echo grep insmod mount poweroff sed sh sha256sum sleep stat sync umount"
#: util-linux's own blkid reads the volume labels, as udev does in the installer.
_PROGRAMS = ("/bin/busybox", "/usr/sbin/blkid")
_LIBRARY_FOLDER = "lib/x86_64-linux-gnu"
_LIBRARIES = ("ld-linux-x86-64.so.2", "libblkid.so.1", "libc.so.6")


def kernel_image() -> Path:
    """Return the newest installed kernel of Debian's linux-image-amd64."""
    kernels = [path for path in Path("/boot").glob("vmlinuz-*-amd64") if "cloud" not in path.name]
    kernels = [
        path
        for path in kernels
        if (Path("/lib/modules") / _kernel_release(path) / "modules.dep").exists()
    ]
    if not kernels:
        raise RuntimeError("no kernel of the package linux-image-amd64: make setup-test")
    return max(kernels, key=lambda path: [int(digits) for digits in re.findall(r"\d+", path.name)])


def probe_initrd() -> Path:
    """Return a cached initrd for :func:`kernel_image` that reports what the guest finds."""
    release = _kernel_release(kernel_image())
    digest = hashlib.sha256(release.encode())
    for source in (INIT, Path(__file__), *map(Path, _PROGRAMS)):
        digest.update(source.read_bytes())
    return make_once(
        f"probe-{digest.hexdigest()[:24]}.img",
        lambda temp_path: _write_initrd(temp_path, Path("/lib/modules") / release),
    )


def cpio_newc(files: dict[str, bytes | str | None]) -> bytes:
    """Return a cpio archive as the kernel unpacks it (Documentation/driver-api/early-userspace).

    In ``files``, ``bytes`` are the content of an executable file, a ``str`` is the target of a
    symbolic link, and None is a folder. A folder must come before its contents.

    The header fields are inode, mode, UID, GID, link count, mtime, size, four device numbers, name
    length and checksum.
    """
    archive = bytearray()
    for inode, (name, content) in enumerate([*files.items(), ("TRAILER!!!", b"")], start=1):
        mode = 0o100755
        data = content
        if content is None:
            mode = 0o040755
            data = b""
        elif isinstance(content, str):
            mode = 0o120777
            data = content.encode()
        assert isinstance(data, bytes)
        encoded_name = name.encode() + b"\0"
        fields = (inode, mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(encoded_name), 0)
        archive += b"070701" + b"".join(b"%08x" % field for field in fields) + encoded_name
        archive += bytes(-len(archive) % 4)
        archive += data + bytes(-len(data) % 4)
    return bytes(archive)


def _kernel_release(kernel: Path) -> str:
    return kernel.name.removeprefix("vmlinuz-")


def _write_initrd(out: Path, modules: Path) -> None:
    """Write the probe initrd: busybox, blkid and its libraries, kernel modules and init."""
    files: dict[str, bytes | str | None] = {}
    for folder in ("bin", "dev", "lib", _LIBRARY_FOLDER, "lib64", "mnt", "modules", "proc", "sys"):
        files[folder] = None
    for program in map(Path, _PROGRAMS):
        files[f"bin/{program.name}"] = program.read_bytes()
    for applet in _APPLETS.split():
        files[f"bin/{applet}"] = "busybox"
    for library in _LIBRARIES:
        folder = "lib64" if library.startswith("ld-") else _LIBRARY_FOLDER
        files[f"{folder}/{library}"] = _find_library(library).read_bytes()
    module_paths = list(_modules_in_load_order(modules))
    for path in module_paths:
        content = path.read_bytes()
        if path.suffix == ".xz":
            content = lzma.decompress(content)
        files[f"modules/{_module_name(path)}.ko"] = content
    files["modules/order"] = "".join(
        f"{_module_name(module_path)}.ko\n" for module_path in module_paths
    ).encode()
    files["init"] = INIT.read_bytes()
    out.write_bytes(gzip.compress(cpio_newc(files), 6, mtime=0))


def _find_library(name: str) -> Path:
    for folder in ("/lib64", f"/{_LIBRARY_FOLDER}"):
        if (Path(folder) / name).exists():
            return Path(folder) / name
    raise RuntimeError(f"{name} is not where Debian has it")


def _module_name(path: Path) -> str:
    return path.name.split(".ko")[0]


def _modules_in_load_order(modules: Path) -> Iterator[Path]:
    """Yield the files of the required kernel modules, each after its dependencies."""
    dependencies: dict[str, list[str]] = {}
    path_of: dict[str, str] = {}
    for line in (modules / "modules.dep").read_text().splitlines():
        path, _, dependency_list = line.partition(":")
        path_of[_module_name(Path(path)).replace("-", "_")] = path
        dependencies[path] = dependency_list.split()
    builtin = {
        _module_name(Path(line)).replace("-", "_")
        for line in (modules / "modules.builtin").read_text().splitlines()
    }
    visited: set[str] = set()

    def visit(path: str) -> Iterator[Path]:
        if path not in visited:
            visited.add(path)
            for needed in dependencies[path]:
                yield from visit(needed)
            yield modules / path

    for name in _MODULES.replace("-", "_").split():
        if name not in builtin:
            yield from visit(path_of[name])
