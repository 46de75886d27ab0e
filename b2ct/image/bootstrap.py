"""Install Debian's signed packages into a new system with mmdebstrap, and pack the result."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.image.archive import Archive
from b2ct.system.process import contained, tied
from b2ct.system.workstation import is_debian
from b2ct.vendor.route import route
from iso_builder.progress import Progress

_KEYRING: Final = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
#: Manual pages stay in English; translations and documents are not on the servers.
_PATHS: Final = (
    "path-exclude=/usr/share/man/*",
    "path-include=/usr/share/man/man*",
    "path-exclude=/usr/share/doc/*",
    "path-include=/usr/share/doc/*/copyright",
    "path-exclude=/usr/share/locale/*",
    "path-include=/usr/share/locale/locale.alias",
)
#: What mmdebstrap prints at the beginning of its steps, and the share of the time until then, in
#: percent.
_STEPS: Final = {
    "I: downloading packages": 3,
    "I: extracting archives": 12,
    "I: installing essential packages": 15,
    "I: installing remaining packages": 25,
    "I: running --customize-hook": 70,
    "I: creating tarball": 85,
}


def mmdebstrap(suite: str, variant: str, packages: Iterable[str], *hooks: str) -> list[str]:
    """Return the command that writes a system as a tar archive to standard output.

    It reads apt's list of sources from standard input.
    """
    return [
        *("mmdebstrap", "--mode=unshare", f"--variant={variant}", "--format=tar"),
        f"--include={','.join(packages)}",
        '--aptopt=APT::Install-Recommends "false"',
        '--aptopt=Acquire::Languages "none"',
        *(f"--dpkgopt={option}" for option in ("force-unsafe-io", *_PATHS)),
        *(*hooks, suite, "-", "-"),
    ]


@contextmanager
def workplace(hooks: Path) -> Iterator[Path]:
    """Return a temporary folder with a copy of the hooks in ``hooks``.

    mmdebstrap may run them as another user, who cannot look into the folders of this one.
    """
    temporary = tempfile.TemporaryDirectory(prefix="b2ct-image-", ignore_cleanup_errors=True)
    # The programs that write there end before it is removed, also after SIGTERM.
    with temporary as folder, contained():
        place = Path(folder)
        place.chmod(0o755)
        shutil.copytree(hooks, place / "hooks")
        yield place


def bootstrap(
    title: str,
    argv: list[str],
    packing: list[str],
    archive: Archive,
    *,
    place: Path,
    progress: Progress,
) -> None:
    """Run :func:`mmdebstrap`'s command, and pass the archive to a second one.

    No initrd is made: a hook must do it, once at the end instead of after each package.

    :param title: the system, for messages.
    :param place: the :func:`workplace`.
    :raises B2ctError: one of the commands has failed.
    """
    environment = {
        **os.environ,
        "PATH": _path(),
        "LC_ALL": "C.UTF-8",
        "SOURCE_DATE_EPOCH": str(int(archive.date.timestamp())),
        "TMPDIR": str(place),
        "INITRD": "No",
    }
    sources = archive.sources(place)
    argv = with_route(argv, archive, place)
    with (
        subprocess.Popen(
            confined(argv, place),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment,
        ) as making,
        subprocess.Popen(
            tied(packing), stdin=making.stdout, stderr=subprocess.PIPE, env=environment
        ) as packed,
    ):
        assert making.stdin and making.stdout and making.stderr and packed.stderr
        making.stdout.close()
        try:
            with suppress(BrokenPipeError):
                making.stdin.write(sources.encode())
                making.stdin.close()
            lines = _follow(making, f"building the image of {title}", progress)
            complaint = packed.stderr.read().decode("utf-8", "replace").strip()
        except BaseException:
            making.terminate()
            packed.terminate()
            raise
    if making.returncode or packed.returncode:
        raise _failed(title, lines if making.returncode else [complaint])


def with_route(argv: list[str], archive: Archive, place: Path) -> list[str]:
    """Return :func:`mmdebstrap`'s command with the proxy and the authorities; no image keeps them.

    apt runs outside of the new system first, and in the hooks inside it, without an environment.
    """
    addresses = [url for url, _ in archive.suites]
    addresses += [vendor.address for vendor in archive.vendors]
    bundle = route().write_bundle(place)
    outside = route().apt_settings(addresses, bundle)
    if not outside:
        return argv
    copy = Path("/etc/apt/b2ct-route.pem")
    settings = '"$1/etc/apt/apt.conf.d/99b2ct-route"'
    (place / "outside.conf").write_text(outside, "utf-8")
    (place / "inside.conf").write_text(route().apt_settings(addresses, bundle and copy), "utf-8")
    for name in ("outside.conf", "inside.conf"):
        (place / name).chmod(0o644)
    first = [f'--setup-hook=cp "{place}/outside.conf" {settings}']
    if bundle:
        first.append(f'--customize-hook=cp "{place}/inside.conf" {settings}')
        first.append(f'--customize-hook=cp "{bundle}" "$1{copy}"')
    last = f'--customize-hook=rm -f {settings} "$1{copy}"'
    options, positional_args = argv[1:-3], argv[-3:]
    return [argv[0], *first, *options, last, *positional_args]


def confined(argv: list[str], place: Path) -> list[str]:
    """Return the command, changed so that it can write nowhere on this machine but in ``place``.

    An error in a hook or in a package's script then cannot damage the machine. Ordinary users have
    no such rights anyway; for root, bubblewrap makes everything else read-only. All processes end
    with the caller, and their mounts with them.
    """
    if os.geteuid() != 0:
        return tied(argv)
    view = ["--ro-bind", "/", "/", "--dev-bind", "/dev", "/dev", "--proc", "/proc"]
    view += ["--dev-bind", str(place), str(place)]
    return ["bwrap", "--die-with-parent", "--unshare-pid", "--cap-add", "ALL", *view, "--", *argv]


def as_root(argv: list[str]) -> list[str]:
    """Return the command, changed so that it can give files any owner.

    Only root can do that, if only in a user namespace.
    """
    return argv if os.geteuid() == 0 else ["unshare", "--map-root-user", "--map-auto", *argv]


def _follow(making: subprocess.Popen[bytes], what: str, progress: Progress) -> list[str]:
    """Read mmdebstrap's messages until it ends, report progress, and return the last ones."""
    assert making.stderr
    lines: list[str] = []
    progress(what, 0, 100)
    for raw in making.stderr:
        line = raw.decode("utf-8", "replace").rstrip()
        for step, percent in _STEPS.items():
            if line.startswith(step):
                progress(what, percent, 100)
        lines = [*lines[-200:], line]
    progress(what, 100, 100)
    return lines


def _failed(title: str, lines: list[str]) -> B2ctError:
    errors = [line for line in lines if line.startswith(("E: ", "Err:"))] or lines[-3:]
    return B2ctError(
        "\n  ".join([f"the image of {title} could not be built:", *errors[:6]]),
        "a package that is not found may be misspelt in install.packages, or need family: or"
        " repository: there; else try again, or use another Debian mirror (b2ct image build"
        " --mirror URL)",
    )


def _path() -> str:
    return f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"


def demand_programs(programs: Mapping[str, str]) -> None:
    """Raise an error if mmdebstrap, or one of ``programs``, is not installed.

    :param programs: the names of programs, and the packages that bring them.
    """
    needed = {"mmdebstrap": "mmdebstrap", **programs}
    needed |= {"newuidmap": "uidmap"} if os.geteuid() else {"bwrap": "bubblewrap"}
    missing = {
        program: package
        for program, package in needed.items()
        if shutil.which(program, path=_path()) is None
    }
    if not _KEYRING.is_file():
        missing[str(_KEYRING)] = "debian-archive-keyring"
    if missing and not is_debian():
        raise B2ctError(
            f"to build an image, b2ct needs Debian's {', '.join(missing.values())}",
            "run it in a Debian VM; or install from an ISO, with b2ct iso build",
        )
    if missing:
        raise B2ctError(
            f"to build an image, b2ct needs {', '.join(missing)}",
            f"install what is missing: apt install {' '.join(missing.values())}",
        )


def demand_room(folder: Path, needed: int, variable: str, what: str = "building an image") -> None:
    """Raise an error if a folder has less free space than ``needed`` bytes.

    :param variable: the environment variable that names another folder.
    """
    free = shutil.disk_usage(folder).free
    if free < needed:
        raise B2ctError(
            f"{what} needs {needed >> 20} MiB below {folder}, and {free >> 20} MiB are free",
            f"free some space, or set {variable} to a folder with more",
        )
