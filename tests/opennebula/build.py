"""Builds the packages for dpkg and rpm, and a signed repository laid out as the vendor's.

Usage: python -m tests.opennebula.build      (it prints the folder)

::

    repo2.key                               the signing key, a throw-away one of this machine
    fingerprint, ca.pem, server.pem         for those who use the repository, and for its server
    repo/7.4/Debian/13/dists/stable/…       apt
    repo/7.4/AlmaLinux/9/x86_64/repodata/…  dnf
"""

from __future__ import annotations

import fcntl
import hashlib
import shutil
from pathlib import Path

from tests.containers import vendor
from tests.containers.places import CACHE
from tests.opennebula.content import packages

FOLDER = CACHE / "opennebula"
#: The vendor's folders below each line, never taken from b2ct: ``SUPPORTED`` and
#: ``configure_repos`` in its installer minione, and the page "OpenNebula Repositories" of its
#: documentation.
PUBLISHED = {
    "6.10": ("Debian/12", "AlmaLinux/8/x86_64", "AlmaLinux/9/x86_64"),
    "7.0": ("Debian/12", "AlmaLinux/9/x86_64", "AlmaLinux/10/x86_64"),
    "7.2": ("Debian/12", "Debian/13", "AlmaLinux/9/x86_64", "AlmaLinux/10/x86_64"),
    "7.4": ("Debian/12", "Debian/13", "AlmaLinux/9/x86_64", "AlmaLinux/10/x86_64"),
}
#: The lines that are built.
VERSIONS = ("6.10", "7.0", "7.4")
#: Under this name containers know the server.
SERVER = "packages.scenario.example.org"
VENDOR = vendor.Vendor("b2ct tests (not OpenNebula)", FOLDER, SERVER, key_file="repo2.key")


def _mark() -> str:
    said = [repr(packages(version)) for version in VERSIONS]
    said += [Path(file).read_text() for file in (__file__, vendor.__file__)]
    return hashlib.sha256("".join([*said, VENDOR.fingerprint]).encode()).hexdigest()


def _line(version: str, base: Path) -> None:
    """Make the repositories of a line; the releases of a system get the same packages."""
    content = packages(version)
    full = f"{version}.0"
    made: dict[str, Path] = {}
    for folder in PUBLISHED[version]:
        system = folder.partition("/")[0]
        if system in made:
            shutil.copytree(made[system], base / folder)
        elif system == "Debian":
            VENDOR.apt_repository(content, full, base / folder, component="opennebula")
        else:
            VENDOR.dnf_repository(content, full, base / folder)
        made[system] = base / folder


def build() -> Path:
    """Make what is not there yet, and give the folder."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    with (FOLDER / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        VENDOR.keys()
        mark = _mark()
        made_of = FOLDER / "made-of"
        if made_of.exists() and made_of.read_text() == mark:
            return FOLDER
        shutil.rmtree(FOLDER / "repo", ignore_errors=True)
        for version in VERSIONS:
            _line(version, FOLDER / "repo" / version)
        shutil.copy(FOLDER / "repo2.key", FOLDER / "repo" / "repo2.key")
        vendor.run(
            "tar", "--create", "--file", "repo.tar", "--sort=name", "--mtime=@0", "repo",
            "server.pem", cwd=FOLDER,
        )  # fmt: skip
        made_of.write_text(mark)
    return FOLDER


if __name__ == "__main__":
    print(build())
