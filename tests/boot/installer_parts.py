"""Supply the Debian installer components that the host's mirror lists but does not have.

The netboot installer fetches its components (udebs) from the mirror. A partial mirror keeps
packages but drops udebs, and the installer then stops at "Download installer components". Missing
components are rebuilt from the packages of the same source and version (modules from linux-image,
programs from e2fsprogs, …). They are appended to the initrd as another archive, and marked as
already unpacked. The same is done if the index is older than the installer and lists only an
earlier kernel.

Everything that the mirror has still comes from it, with its signatures. A complete mirror needs no
additions.
"""

from __future__ import annotations

import hashlib
import lzma
import re
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from iso_builder.cpio import newc
from tests.support.media.bases import CACHE, make_once

#: Component -> the packages that hold its programs and libraries.
_PACKAGES: Mapping[str, tuple[str, ...]] = {
    "e2fsprogs-udeb": ("e2fsprogs", "libext2fs2t64", "libcom-err2", "libss2"),
    "eject-udeb": ("eject",),
    "fdisk-udeb": ("fdisk",),
    "libfdisk1-udeb": ("libfdisk1",),
    "libmount1-udeb": ("libmount1",),
    "libsmartcols1-udeb": ("libsmartcols1",),
    "ntfs-3g-udeb": ("ntfs-3g", "libntfs-3g89t64"),
    "xfsprogs-udeb": ("xfsprogs",),
}
#: Kernel modules for a VM or an ordinary server: disks, file systems, LVM.
_MODULES = (
    "virtio_blk virtio_scsi ahci ata_piix sd_mod sr_mod nvme uas isofs loop ext4 xfs dm-mod "
    "dm-snapshot dm-mirror dm-multipath raid0 raid1 raid10 raid456 crc32c_generic libcrc32c"
)
#: Components that partman requests at run time, regardless of their priority.
_RUNTIME_COMPONENTS = (
    "partman-auto-lvm",
    "partman-auto-crypto",
    "bootstrap-base",
    "eject-udeb",
    "mmc-modules",
)
_FETCHED_PRIORITIES = {"required", "important", "standard"}
_PROGRAM_OR_LIBRARY = re.compile(r"(usr/)?s?bin/[^/]+|.+\.so[^/]*|(usr/)?lib/[^/]+/ld-[^/]+")


@dataclass(frozen=True)
class Component:
    """An entry in an index of udebs, or in the installer's dpkg status file."""

    name: str
    fields: Mapping[str, str]

    @property
    def depends(self) -> list[str]:
        """Names in Depends, without versions."""
        return [re.split(r"[ (|]", part.strip())[0] for part in self._split_field("Depends")]

    @property
    def provides(self) -> list[str]:
        """Names in Provides."""
        return [part.strip() for part in self._split_field("Provides")]

    def _split_field(self, field: str) -> list[str]:
        return [part for part in self.fields.get(field, "").split(",") if part.strip()]


def read_index(text: str) -> dict[str, Component]:
    """Parse ``Field: value`` paragraphs into components by name; drop continuation lines."""
    components = {}
    for paragraph in text.split("\n\n"):
        fields = dict(re.findall(r"^([A-Za-z0-9-]+): (.*)$", paragraph, re.MULTILINE))
        if name := fields.get("Package"):
            components[name] = Component(name, fields)
    return components


def needed_components(
    index: Mapping[str, Component],
    installed: Iterable[str],
    kernel: str,
    roots: Iterable[str] | None = None,
) -> list[str]:
    """Return the names of the components (udebs) that the installer will fetch from the index.

    These are the components of standard or higher priority, those that partman requests later, and
    their dependencies. Installed components and those of other kernels are left out. ``roots``
    starts from the given names instead.
    """
    installed_names = set(installed)
    for_kernel = {
        name: component
        for name, component in index.items()
        if component.fields.get("Kernel-Version", kernel) == kernel
    }
    provider_of = {
        virtual: name for name, component in for_kernel.items() for virtual in component.provides
    }
    pending = [
        name
        for name, component in for_kernel.items()
        if component.fields.get("Priority") in _FETCHED_PRIORITIES
    ] + list(_RUNTIME_COMPONENTS)
    if roots is not None:
        pending = list(roots)
    chosen: dict[str, None] = {}
    while pending:
        name = pending.pop()
        name = name if name in for_kernel else provider_of.get(name, "")
        if name and name not in chosen and name not in installed_names:
            chosen[name] = None
            pending += for_kernel[name].depends
    return sorted(chosen)


def components_for_kernel(index: Mapping[str, Component], kernel: str) -> dict[str, Component]:
    """Make up index entries for a kernel that the index lacks, from those of a similar kernel.

    This is needed when the mirror's index is older than the installer. The result is empty if the
    index has the kernel, or has no kernel of the same flavour.
    """
    kernels = {
        component.fields["Kernel-Version"]
        for component in index.values()
        if "Kernel-Version" in component.fields
    }
    flavour = kernel.rpartition("-")[2]
    same_flavour = sorted(other for other in kernels if other.rpartition("-")[2] == flavour)
    if kernel in kernels or not same_flavour:
        return {}
    components = {}
    for component in index.values():
        if component.fields.get("Kernel-Version") == same_flavour[-1]:
            fields = {
                key: value.replace(same_flavour[-1], kernel)
                for key, value in component.fields.items()
            }
            components[fields["Package"]] = Component(fields["Package"], fields)
    return components


def missing_components_archive(initrd: Path, mirror: str, suite: str) -> Path | None:
    """Return a cpio archive of the installer components that the mirror lacks, or None.

    A partial mirror lists components (udebs) that it does not have, which stops the installer in
    ``initrd``. They are rebuilt from ordinary packages. The archive, which is cached, is to be
    appended to the initrd.
    """
    listing = subprocess.run(
        f"gzip -dc '{initrd}' | cpio -i --quiet --to-stdout var/lib/dpkg/status",
        shell=True, check=True, capture_output=True, text=True,
    ).stdout  # fmt: skip
    status = read_index(listing)
    kernel = next(name for name in status if name.startswith("kernel-image-"))
    kernel = kernel.removeprefix("kernel-image-").removesuffix("-di")
    path = f"dists/{suite}/main/debian-installer/binary-amd64/Packages.xz"
    with urllib.request.urlopen(f"{mirror}/{path}", timeout=60) as response:
        index = read_index(lzma.decompress(response.read()).decode())
    listed = set(index)
    index |= components_for_kernel(index, kernel)
    names = needed_components(index, status, kernel)
    with ThreadPoolExecutor(16) as pool:
        availability = pool.map(
            lambda name: (
                name in listed and _url_exists(f"{mirror}/{index[name].fields['Filename']}")
            ),
            names,
        )
    missing = [
        name for name, is_available in zip(names, availability, strict=True) if not is_available
    ]
    if not missing:
        return None
    # The installer does not fetch the dependencies of components that it considers unpacked.
    dependencies = [
        name for name in needed_components(index, status, kernel, missing) if name not in missing
    ]
    digest = hashlib.sha256(Path(__file__).read_bytes())
    for name in (*missing, *dependencies):
        digest.update(index[name].fields["SHA256"].encode())

    def write(temp_path: Path) -> None:
        with tempfile.TemporaryDirectory(prefix="b2ct-parts-") as folder:
            builder = _ComponentArchive(Path(folder), initrd, mirror, suite, kernel)
            builder.add_from_packages([index[name] for name in missing])
            builder.fetch([index[name] for name in dependencies])
            temp_path.write_bytes(builder.archive())

    return make_once(f"installer-parts-{digest.hexdigest()[:24]}.cpio", write)


def _url_exists(url: str) -> bool:
    """Return whether a HEAD request finds the URL; errors other than 404 are raised."""
    request = urllib.request.Request(url.replace("+", "%2b"), method="HEAD")
    try:
        with urllib.request.urlopen(request, timeout=60):
            return True
    except urllib.error.HTTPError as error:
        if error.code == 404:
            return False
        raise


class _ComponentArchive:
    """Collects component files for a cpio archive; ``folder`` is scratch space."""

    def __init__(self, folder: Path, initrd: Path, mirror: str, suite: str, kernel: str) -> None:
        """Extract the initrd's kernel modules and dpkg status, which the archive adds to."""
        self.folder = folder
        self.mirror = mirror
        self.suite = suite
        self.kernel = kernel
        self.files: dict[str, bytes] = {}
        self.links: dict[str, str] = {}
        self.programs: set[str] = set()
        self.tree = folder / "initrd"
        self.tree.mkdir()
        subprocess.run(
            f"gzip -dc '{initrd}' | cpio -id --quiet --no-absolute-filenames"
            " 'lib/modules/*' 'usr/lib/modules/*' var/lib/dpkg/status 2>/dev/null",
            shell=True, check=False, cwd=self.tree,
        )  # fmt: skip
        self.status = (self.tree / "var/lib/dpkg/status").read_text().rstrip("\n")

    def archive(self) -> bytes:
        """Return the collected files as a cpio archive, with the updated dpkg status file."""
        self.files["var/lib/dpkg/status"] = (self.status + "\n").encode()
        return newc(self.files, programs=self.programs, links=self.links)

    def add_from_packages(self, missing: list[Component]) -> None:
        """Rebuild missing components from the ordinary packages of the same version."""
        module_components = [
            component for component in missing if "Kernel-Version" in component.fields
        ]
        other_names = [
            component.name for component in missing if component not in module_components
        ]
        if unknown := sorted(set(other_names) - set(_PACKAGES)):
            raise RuntimeError(f"the mirror lacks {', '.join(unknown)}, which no package replaces")
        packages = [package for name in other_names for package in _PACKAGES[name]]
        if module_components:
            packages.append(f"linux-image-{self.kernel}")
        for deb in self._download(packages):
            unpacked = self._unpack(deb)
            if deb.name.startswith("linux-image-"):
                self._add_modules(unpacked)
            else:
                self._add_files(unpacked, _PROGRAM_OR_LIBRARY)
        self._mark_installed(missing)

    def fetch(self, components: list[Component]) -> None:
        """Download, verify and add components that the mirror has."""
        for component in components:
            url = f"{self.mirror}/{component.fields['Filename']}".replace("+", "%2b")
            with urllib.request.urlopen(url, timeout=60) as response:
                content = response.read()
            if hashlib.sha256(content).hexdigest() != component.fields["SHA256"]:
                raise RuntimeError(f"{url} is not what the index says")
            udeb = self.folder / f"{component.name}.udeb"
            udeb.write_bytes(content)
            self._add_files(self._unpack(udeb), re.compile(".*"))
        self._mark_installed(components)

    def _mark_installed(self, components: list[Component]) -> None:
        """List the components as installed in the dpkg status, so the installer skips them."""
        copied_fields = ("Version", "Depends", "Provides", "Kernel-Version")
        for component in components:
            lines = [f"Package: {component.name}", "Status: install ok installed"]
            lines += [
                f"{key}: {component.fields[key]}"
                for key in copied_fields
                if key in component.fields
            ]
            self.status += "\n\n" + "\n".join([*lines, "Description: unpacked beforehand"])

    def _unpack(self, deb: Path) -> Path:
        unpacked = self.folder / "unpacked" / deb.name
        unpacked.mkdir(parents=True)
        subprocess.run(["dpkg-deb", "-x", str(deb), str(unpacked)], check=True)
        return unpacked

    def _add_files(self, unpacked: Path, pattern: re.Pattern[str]) -> None:
        """Add the files and links of an unpacked package whose paths match a pattern."""
        for path in unpacked.rglob("*"):
            name = str(path.relative_to(unpacked))
            # In releases with a merged /usr, the initrd's lib, bin and sbin are symbolic links.
            if re.match("(lib|bin|sbin)/", name) and (self.tree / "usr/lib/modules").is_dir():
                name = f"usr/{name}"
            if pattern.fullmatch(name) and path.is_symlink():
                self.links[name] = str(path.readlink())
            elif pattern.fullmatch(name) and path.is_file():
                self.files[name] = path.read_bytes()
                if path.stat().st_mode & 0o111:
                    self.programs.add(name)

    def _download(self, packages: list[str]) -> list[Path]:
        """Download packages with apt, which checks their signatures."""
        root = CACHE / f"apt-{self.suite}"
        for part in ("lists/partial", "cache/archives/partial"):
            (root / part).mkdir(parents=True, exist_ok=True)
        sources = self.folder / "sources.list"
        keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
        sources.write_text(f"deb [signed-by={keyring}] {self.mirror} {self.suite} main\n")
        apt = ["apt-get", "-qq", "-o", f"Dir::Etc::SourceList={sources}"]
        for option in (
            "Dir::Etc::SourceParts=/dev/null",
            f"Dir::State::Lists={root}/lists",
            f"Dir::Cache={root}/cache",
            "Dir::State::status=/dev/null",
            "APT::Sandbox::User=root",
            "Acquire::Languages=none",
        ):
            apt += ["-o", option]
        debs = self.folder / "debs"
        debs.mkdir()
        subprocess.run([*apt, "update"], check=True)
        subprocess.run([*apt, "download", *packages], check=True, cwd=debs)
        return sorted(debs.glob("*.deb"))

    def _add_modules(self, kernel_package: Path) -> None:
        """Add the required kernel modules, their dependencies, and updated depmod indexes.

        ``source`` is the modules folder of the unpacked kernel package, and ``target`` that of the
        extracted initrd. Only the modules that the initrd lacks are added.
        """
        source = next(
            folder
            for folder in kernel_package.rglob(f"lib/modules/{self.kernel}")
            if folder.is_dir()
        )
        target = next(
            folder for folder in self.tree.rglob(f"lib/modules/{self.kernel}") if folder.is_dir()
        )
        subprocess.run(["depmod", "-b", str(source.parents[2]), self.kernel], check=True)
        dependencies = {}
        path_of = {}
        for line in (source / "modules.dep").read_text().splitlines():
            path, _, dependency_list = line.partition(":")
            path_of[Path(path).name.split(".ko")[0].replace("-", "_")] = path
            dependencies[path] = dependency_list.split()
        for module in _MODULES.replace("-", "_").split():
            if module not in path_of:
                continue  # built in, or gone from this kernel
            for path in (path_of[module], *dependencies[path_of[module]]):
                destination = target / path
                if not destination.exists():
                    destination.parent.mkdir(parents=True, exist_ok=True)
                    destination.write_bytes((source / path).read_bytes())
                    self.files[str(destination.relative_to(self.tree))] = destination.read_bytes()
        depmod = ["depmod", "-b", str(target.parents[2]), self.kernel]
        subprocess.run(depmod, check=True, stderr=subprocess.DEVNULL)
        for destination in target.glob("modules.*"):
            self.files[str(destination.relative_to(self.tree))] = destination.read_bytes()
