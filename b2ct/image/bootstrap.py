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

from b2ct.downloads.route import route
from b2ct.errors import B2ctError
from b2ct.image.archive import AptArchive
from b2ct.system.process import contained, tied
from b2ct.system.workstation import is_debian
from iso_builder.progress import Progress

_APPARMOR_RESTRICTION: Final = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
_KEYRING: Final = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
#: Keep the English manual pages; leave translations and documentation off the servers.
_DPKG_PATH_FILTERS: Final = (
    "path-exclude=/usr/share/man/*",
    "path-include=/usr/share/man/man*",
    "path-exclude=/usr/share/doc/*",
    "path-include=/usr/share/doc/*/copyright",
    "path-exclude=/usr/share/locale/*",
    "path-include=/usr/share/locale/locale.alias",
)
#: The message with which mmdebstrap starts each step, and the percentage of the build time that has
#: passed by then.
_PERCENT_AT_STEP: Final = {
    "I: downloading packages": 3,
    "I: extracting archives": 12,
    "I: installing essential packages": 15,
    "I: installing remaining packages": 25,
    "I: running --customize-hook": 70,
    "I: creating tarball": 85,
}


def mmdebstrap(suite: str, variant: str, packages: Iterable[str], *hooks: str) -> list[str]:
    """Return the command that writes a system as a tar archive to standard output.

    The command reads apt's sources.list from standard input.
    """
    return [
        *("mmdebstrap", "--mode=unshare", f"--variant={variant}", "--format=tar"),
        f"--include={','.join(packages)}",
        '--aptopt=APT::Install-Recommends "false"',
        '--aptopt=Acquire::Languages "none"',
        *(f"--dpkgopt={option}" for option in ("force-unsafe-io", *_DPKG_PATH_FILTERS)),
        *(*hooks, suite, "-", "-"),
    ]


@contextmanager
def build_directory(hooks: Path) -> Iterator[Path]:
    """Yield a temporary folder whose subfolder ``hooks`` is a copy of the given hooks.

    mmdebstrap may run the hooks as another user, who cannot read the current user's folders.
    """
    temporary = tempfile.TemporaryDirectory(prefix="b2ct-image-", ignore_cleanup_errors=True)
    # Child processes end before the folder is removed, also after SIGTERM.
    with temporary as folder, contained():
        build_dir = Path(folder)
        build_dir.chmod(0o755)
        shutil.copytree(hooks, build_dir / "hooks")
        yield build_dir


def bootstrap(
    title: str,
    argv: list[str],
    pack_argv: list[str],
    archive: AptArchive,
    *,
    build_dir: Path,
    progress: Progress,
) -> None:
    """Run mmdebstrap (``argv``), and pipe its tar archive into ``pack_argv``.

    No initrd is generated: a hook must do that, once at the end instead of after each package.
    ``title`` names the system in messages, and ``build_dir`` is a :func:`build_directory`.

    :raises B2ctError: one of the commands has failed.
    """
    environment = {
        **os.environ,
        "PATH": _path_with_sbin(),
        "LC_ALL": "C.UTF-8",
        "SOURCE_DATE_EPOCH": str(int(archive.date.timestamp())),
        "TMPDIR": str(build_dir),
        "INITRD": "No",
    }
    sources = archive.sources(build_dir)
    argv = with_proxy_and_cas(argv, archive, build_dir)
    with (
        subprocess.Popen(
            sandboxed(argv, build_dir),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment,
        ) as builder,
        subprocess.Popen(
            tied(pack_argv), stdin=builder.stdout, stderr=subprocess.PIPE, env=environment
        ) as packer,
    ):
        assert builder.stdin and builder.stdout and builder.stderr and packer.stderr
        builder.stdout.close()
        try:
            with suppress(BrokenPipeError):
                builder.stdin.write(sources.encode())
                builder.stdin.close()
            builder_log = _report_progress(builder, f"building the image of {title}", progress)
            packer_stderr = packer.stderr.read().decode("utf-8", "replace").strip()
        except BaseException:
            builder.terminate()
            packer.terminate()
            raise
    if builder.returncode or packer.returncode:
        raise _build_error(title, builder_log if builder.returncode else [packer_stderr])


def with_proxy_and_cas(argv: list[str], archive: AptArchive, build_dir: Path) -> list[str]:
    """Add hooks to mmdebstrap's command that give apt the proxy and CAs during the build.

    apt first runs outside the new system, then inside it from the hooks, where it gets no
    environment variables. The last hook removes the settings, so no image keeps them.
    """
    addresses = [url for url, _ in archive.suites]
    addresses += [repo.address for repo in archive.vendors]
    ca_bundle = route().write_bundle(build_dir)
    outside_settings = route().apt_settings(addresses, ca_bundle)
    if not outside_settings:
        return argv
    bundle_in_image = Path("/etc/apt/b2ct-route.pem")
    apt_conf_path = '"$1/etc/apt/apt.conf.d/99b2ct-route"'
    (build_dir / "outside.conf").write_text(outside_settings, "utf-8")
    (build_dir / "inside.conf").write_text(
        route().apt_settings(addresses, ca_bundle and bundle_in_image), "utf-8"
    )
    for name in ("outside.conf", "inside.conf"):
        (build_dir / name).chmod(0o644)
    setup_hooks = [f'--setup-hook=cp "{build_dir}/outside.conf" {apt_conf_path}']
    if ca_bundle:
        setup_hooks.append(f'--customize-hook=cp "{build_dir}/inside.conf" {apt_conf_path}')
        setup_hooks.append(f'--customize-hook=cp "{ca_bundle}" "$1{bundle_in_image}"')
    cleanup_hook = f'--customize-hook=rm -f {apt_conf_path} "$1{bundle_in_image}"'
    options, positional_args = argv[1:-3], argv[-3:]
    return [argv[0], *setup_hooks, *options, cleanup_hook, *positional_args]


def sandboxed(argv: list[str], build_dir: Path) -> list[str]:
    """Wrap a command so that it can write only to ``build_dir`` on the workstation.

    An error in a hook or package script then cannot damage the workstation. Ordinary users lack the
    rights to do so anyway; for root, bubblewrap makes everything else read-only. All processes end
    with the caller, and their mounts with them.
    """
    if os.geteuid() != 0:
        return tied(argv)
    mounts = ["--ro-bind", "/", "/", "--dev-bind", "/dev", "/dev", "--proc", "/proc"]
    mounts += ["--dev-bind", str(build_dir), str(build_dir)]
    return ["bwrap", "--die-with-parent", "--unshare-pid", "--cap-add", "ALL", *mounts, "--", *argv]


def as_root(argv: list[str]) -> list[str]:
    """Wrap a command so that it can give files any owner.

    That needs root, so an ordinary user's command runs as root of a user namespace.
    """
    return argv if os.geteuid() == 0 else ["unshare", "--map-root-user", "--map-auto", *argv]


def _report_progress(builder: subprocess.Popen[bytes], label: str, progress: Progress) -> list[str]:
    """Report progress from mmdebstrap's stderr until it ends; return the last lines."""
    assert builder.stderr
    lines: list[str] = []
    progress(label, 0, 100)
    for raw in builder.stderr:
        line = raw.decode("utf-8", "replace").rstrip()
        for step, percent in _PERCENT_AT_STEP.items():
            if line.startswith(step):
                progress(label, percent, 100)
        lines = [*lines[-200:], line]
    progress(label, 100, 100)
    return lines


def _build_error(title: str, log_lines: list[str]) -> B2ctError:
    """Return the error for a failed build, quoting up to six error lines of its log.

    If the log has no error lines from apt or mmdebstrap, its last three lines are quoted.
    """
    errors = [line for line in log_lines if line.startswith(("E: ", "Err:"))] or log_lines[-3:]
    return B2ctError(
        "\n  ".join([f"the image of {title} could not be built:", *errors[:6]]),
        "a package that is not found may be misspelt in install.packages, or need family: or"
        " repository: there; else try again, or use another Debian mirror (b2ct image build"
        " --mirror URL)",
    )


def _path_with_sbin() -> str:
    return f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"


def require_programs(programs: Mapping[str, str]) -> None:
    """Raise an error if mmdebstrap, or one of ``programs``, is not installed.

    :param programs: maps each program to the Debian package that provides it.
    """
    needed = {"mmdebstrap": "mmdebstrap", **programs}
    needed |= {"newuidmap": "uidmap"} if os.geteuid() else {"bwrap": "bubblewrap"}
    missing = {
        program: package
        for program, package in needed.items()
        if shutil.which(program, path=_path_with_sbin()) is None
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
    if os.geteuid():
        _require_user_namespaces()


def _require_user_namespaces() -> None:
    """Raise an error if this user cannot be root in a user namespace, as on Ubuntu 24.04."""
    argv = ["unshare", "--map-root-user", "--mount", "true"]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if result.returncode == 0:
        return
    hint = "run b2ct as root, or allow unprivileged user namespaces"
    if _APPARMOR_RESTRICTION.exists():
        hint += f" until the next boot: sudo sysctl kernel.{_APPARMOR_RESTRICTION.name}=0"
    reason = result.stderr.strip()
    raise B2ctError(f"to build an image, b2ct needs a user namespace ({reason})", hint)


def require_free_space(
    folder: Path, needed_bytes: int, env_variable: str, activity: str = "building an image"
) -> None:
    """Raise an error if a folder has less free space than ``needed_bytes``.

    :param env_variable: the environment variable with which the user can choose another folder.
    """
    free_bytes = shutil.disk_usage(folder).free
    if free_bytes < needed_bytes:
        raise B2ctError(
            f"{activity} needs {needed_bytes >> 20} MiB below {folder}, and {free_bytes >> 20}"
            " MiB are free",
            f"free some space, or set {env_variable} to a folder with more",
        )
