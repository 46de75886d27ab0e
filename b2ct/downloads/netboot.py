"""Get Debian's netboot installer from its package, with an apt isolated from the workstation's.

apt runs in a temporary folder with its own lists, cache, status and sources, so it needs no root
and does not change the workstation. It keeps the workstation's apt settings (proxy, certificates,
mirror access) without the hooks, and requires signatures. The package is unpacked, never installed,
so none of its scripts run.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from b2ct.downloads.catalogue import BaseKind, NetbootEntry
from b2ct.downloads.checksums import sha256_of
from b2ct.downloads.fetch import FetchResult
from b2ct.downloads.resolve import netboot_files
from b2ct.downloads.route import route
from b2ct.downloads.store import Method, Record, Store, disk_errors, now, stamp, unchanged
from b2ct.errors import B2ctError
from iso_builder.progress import Progress, silent

#: From the package debian-archive-keyring; it has the keys of all supported Debian releases.
_KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
_TIMEOUT_S = 3600
#: The workstation's apt settings that are not copied: its hooks would refresh its own caches, and
#: the folders and architectures are set here.
_DROPPED_SETTINGS = ("APT::Update", "APT::Architecture", "Binary", "DPkg", "Dir", "Quiet", "quiet")


def fetch_netboot(
    entry: NetbootEntry,
    store: Store,
    *,
    mirror: str | None = None,
    refresh: bool = False,
    accept_older: bool = False,
    progress: Progress = silent,
) -> FetchResult:
    """Download Debian's netboot installer package with apt, and unpack it into the store.

    apt verifies the signatures. A copy in the store is reused unless ``refresh`` is set. The
    signature of an old archive remains valid, so a package that is older than the stored one is
    refused, unless ``accept_older`` is set.
    """
    stored = store.by_id(entry.id)
    if stored is not None and not refresh:
        return FetchResult(store.confirm(stored, progress), fresh=False)
    with disk_errors(store.root), tempfile.TemporaryDirectory(prefix="b2ct-apt-") as temp_dir:
        apt = _IsolatedApt(Path(temp_dir), archive_address(entry, mirror), entry)
        progress(f"reading the package lists of {entry.suite}", 0, 0)
        apt.update()
        version, size, sha256 = apt.candidate()
        name = f"{entry.package} {version}"
        if stored is not None and stored.sha256 == sha256 and unchanged(stored):
            return FetchResult(store.save(stored), fresh=False)
        if stored is not None and not accept_older and _is_older(version, stored.vendor_name):
            raise B2ctError(
                f"{apt.address} has {name}, but {stored.vendor_name} was already verified",
                "the mirror may be behind: try another one; --accept-older takes the older package",
            )
        package = apt.download(size, progress)
        if sha256_of(package, progress) != sha256:
            raise B2ctError(f"{name} does not match the package list of apt", "try again")
        target = store.folder(entry.id) / version.replace(":", "_")
        _unpack(package, entry, target, progress)
    files = tuple(
        stamp(path, str(path.relative_to(target)), sha256_of(path))
        for path in sorted(target.rglob("*"))
        if path.is_file()
    )
    record = Record(
        id=entry.id,
        kind=BaseKind.DEBIAN_NETBOOT,
        path=str(target.resolve()),
        sha256=sha256,
        size=size,
        files=files,
        method=Method.APT,
        fingerprint=None,
        accept_expired=False,
        vendor_name=name,
        source=f"Debian {entry.suite}, package {name}",
        verified_at=now(),
    )
    return FetchResult(store.save(record), fresh=True)


def _is_older(version: str, stored_name: str) -> bool:
    """Return whether ``version`` is older than that in ``stored_name`` (``PACKAGE VERSION``)."""
    argv = ["dpkg", "--compare-versions", version, "lt", stored_name.rpartition(" ")[2]]
    return _run(argv).returncode == 0


def archive_address(entry: NetbootEntry, mirror: str | None) -> str:
    """Return the URL of the Debian archive from which to download the installer.

    This is ``mirror`` if given, else a Debian mirror in the workstation's apt sources, else the
    catalogue's. Suites with a hyphen, such as -security and -updates, are not considered.
    """
    if mirror:
        return mirror
    output_format = "$(ORIGIN)|$(RELEASE)|$(COMPONENT)|$(REPO_URI)"
    argv = ["apt-get", "indextargets", "--format", output_format, "Created-By: Packages"]
    # The first command lists only sources whose package lists were downloaded, with their origin.
    # The second lists all sources, but without their origin: these are recognised by their path.
    output = _run(argv).stdout + _run([*argv, "--no-release-info"]).stdout
    sources = [line.split("|") for line in output.splitlines() if line.count("|") == 3]
    debian_sources = [
        (release, address)
        for origin, release, component, address in sources
        if component == "main"
        and "-" not in release
        and address.startswith(("http://", "https://", "file:"))
        and (
            origin == "Debian"
            or (origin == "$(ORIGIN)" and address.rstrip("/").endswith("/debian"))
        )
    ]
    # Prefer the workstation's source for this suite; otherwise take one for another Debian suite.
    debian_sources.sort(key=lambda source: source[0] != entry.suite)
    return debian_sources[0][1] if debian_sources else entry.mirror


class _IsolatedApt:
    """apt with its own configuration, lists and cache in a temporary folder."""

    def __init__(self, root: Path, address: str, entry: NetbootEntry) -> None:
        """Set up apt's folders and configuration in ``root``, with ``address`` as only source."""
        self._root = root
        self._entry = entry
        self.address = address
        if not _KEYRING.is_file():
            raise B2ctError(
                f"Debian's archive keys are not installed ({_KEYRING})",
                "install them: apt install debian-archive-keyring; or use Debian's netinst ISO",
            )
        # When apt runs as root, its sandbox user must be able to enter the folder.
        root.chmod(0o755)
        for folder in ("state/lists/partial", "cache/archives/partial", "log", "etc", "package"):
            (root / folder).mkdir(parents=True)
        (root / "status").touch()
        source_line = f"deb [arch=amd64 signed-by={_KEYRING}] {address} {entry.suite} main\n"
        (root / "etc/sources.list").write_text(source_line, "utf-8")
        config = root / "apt.conf"
        config.touch(mode=0o600)  # the workstation's settings may hold a proxy password
        site_settings = route().apt_settings([address], route().write_bundle(root))
        config.write_text(
            _workstation_settings() + self._isolation_settings() + site_settings, "utf-8"
        )
        if os.geteuid() == 0:
            with suppress(LookupError):
                shutil.chown(root / "package", "_apt")

    def _isolation_settings(self) -> str:
        """Return the apt.conf lines that confine apt to its folder and require signatures."""
        root = self._root
        return f"""
Dir::State "{root}/state";
Dir::State::status "{root}/status";
Dir::Cache "{root}/cache";
Dir::Log "{root}/log";
Dir::Etc::main "/dev/null";
Dir::Etc::parts "/dev/null";
Dir::Etc::sourcelist "{root}/etc/sources.list";
Dir::Etc::sourceparts "/dev/null";
Dir::Etc::preferences "/dev/null";
Dir::Etc::preferencesparts "/dev/null";
APT::Architecture "amd64";
APT::Architectures {{ "amd64"; }};
APT::Get::AllowUnauthenticated "false";
APT::Authentication::TrustCDROM "false";
Acquire::AllowInsecureRepositories "false";
Acquire::AllowDowngradeToInsecureRepositories "false";
Acquire::AllowWeakRepositories "false";
Acquire::Languages "none";
Acquire::Retries "3";
APT::Color "false";
"""

    def update(self) -> None:
        """Run ``apt-get update`` to download the suite's signed package lists."""
        result = self._run_apt("apt-get", "-q", "update", "--error-on=any")
        if result.returncode:
            raise self._error_from(f"apt cannot read Debian {self._entry.suite}", result)

    def candidate(self) -> tuple[str, int, str]:
        """Return the package's version, size in bytes and SHA256 from the signed lists."""
        result = self._run_apt("apt-cache", "show", "--no-all-versions", self._entry.package)
        fields = dict(
            line.split(": ", 1) for line in result.stdout.splitlines() if ": " in line[1:]
        )
        if result.returncode or not {"Version", "Size", "SHA256"} <= fields.keys():
            raise self._error_from(
                f"apt finds no package {self._entry.package} of Debian {self._entry.suite}", result
            )
        return fields["Version"], int(fields["Size"]), fields["SHA256"].lower()

    def download(self, size: int, progress: Progress) -> Path:
        """Download the package of ``size`` bytes, and return its path.

        apt checks it against the signed lists. Progress comes from the percentage in the
        ``dlstatus`` lines that apt writes to a pipe.
        """
        activity = f"downloading {self._entry.package}"
        free_bytes = shutil.disk_usage(self._root).free
        if free_bytes < 2 * size:
            raise B2ctError(
                f"{self._root.parent} has {free_bytes >> 20} MiB free, {2 * size >> 20} MiB"
                " are needed",
                "free some space, or set TMPDIR to a larger disk",
            )
        progress(activity, 0, size)
        read_fd, write_fd = os.pipe()
        with tempfile.TemporaryFile("w+") as log:
            argv = ["apt-get", "-q", "-o", f"APT::Status-Fd={write_fd}", "download"]
            with subprocess.Popen(
                [*argv, self._entry.package],
                stdout=log,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
                cwd=self._root / "package",
                env=self._environment(),
                pass_fds=[write_fd],
            ) as process:
                os.close(write_fd)
                with os.fdopen(read_fd, encoding="utf-8", errors="replace") as status:
                    for line in status:
                        fields = line.split(":")
                        if fields[0] == "dlstatus":
                            with suppress(ValueError, IndexError):
                                progress(activity, int(size * float(fields[2]) / 100), size)
            log.seek(0)
            output = log.read()
        packages = sorted((self._root / "package").glob("*.deb"))
        if process.returncode or len(packages) != 1:
            result = subprocess.CompletedProcess(argv, process.returncode, output, "")
            raise self._error_from(f"apt cannot get {self._entry.package}", result)
        return packages[0]

    def _run_apt(self, *argv: str) -> subprocess.CompletedProcess[str]:
        return _run(list(argv), self._environment())

    def _environment(self) -> dict[str, str]:
        return {**os.environ, "APT_CONFIG": str(self._root / "apt.conf"), "LC_ALL": "C.UTF-8"}

    def _error_from(self, message: str, result: subprocess.CompletedProcess[str]) -> B2ctError:
        """Return a B2ctError with the message and apt's first error lines."""
        errors = [
            line
            for line in (result.stdout + result.stderr).splitlines()
            if line.startswith(("E:", "W:", "Err:", "  "))
        ]
        return B2ctError(
            "\n".join([f"{message} from {self.address}", *errors[:6]]),
            "check the network; name a Debian mirror with --mirror URL",
        )


def _workstation_settings() -> str:
    """Return the workstation's apt settings, without its hooks, folders and architectures."""
    dump = _run(["apt-config", "dump"]).stdout
    kept = [line for line in dump.splitlines() if not line.startswith(_DROPPED_SETTINGS)]
    return "\n".join(kept) + "\n"


def _unpack(package: Path, entry: NetbootEntry, target: Path, progress: Progress) -> None:
    """Unpack the installer's folder to ``target``, which is replaced only at the end."""
    progress(f"unpacking {entry.package}", 0, 0)
    with tempfile.TemporaryDirectory(prefix=".unpack-", dir=target.parent) as temp_dir:
        result = _run(["dpkg-deb", "-x", str(package), f"{temp_dir}/tree"])
        if result.returncode:
            raise B2ctError(f"dpkg-deb cannot unpack {package.name}: {result.stderr.strip()}")
        folder = Path(temp_dir) / "tree" / entry.folder
        files = netboot_files(folder)
        for required_file in (files.kernel, files.initrd, files.shim, files.grub):
            if not required_file.is_file():
                raise B2ctError(
                    f"{package.name} has no {entry.folder}/{required_file.name}",
                    "the package has changed: a newer b2ct may know it",
                )
        for path in sorted(folder.rglob("*")):
            # The symlinks of the PXE tree only point to files beside them, so drop them.
            if path.is_symlink():
                path.unlink()
        if target.exists():
            shutil.rmtree(target)
        folder.rename(target)


def _run(
    argv: list[str], environment: dict[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program and capture its output; raise B2ctError if it is missing or times out."""
    try:
        return subprocess.run(
            argv,
            capture_output=True,
            check=False,
            text=True,
            errors="replace",
            timeout=_TIMEOUT_S,
            stdin=subprocess.DEVNULL,
            env=environment,
        )
    except FileNotFoundError as error:
        raise B2ctError(
            f"the program {argv[0]} is missing: this medium is downloaded with apt",
            "use a Debian host, or Debian's netinst ISO (`b2ct base list`)",
        ) from error
    except subprocess.TimeoutExpired as error:
        raise B2ctError(f"{argv[0]} did not end within {_TIMEOUT_S} s") from error
