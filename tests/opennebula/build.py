"""Build the deb and rpm packages, and a signed repository with OpenNebula's layout.

Usage: python -m tests.opennebula.build (it prints the output folder)

In that folder, ``repo2.key`` is a throw-away signing key made on this host. ``fingerprint`` and
``ca.pem`` are for the repository's clients, and ``server.pem`` is for its server.

The apt repositories are below paths such as ``repo/7.4/Debian/13/dists/stable/``, and the dnf
repositories below ``repo/7.4/AlmaLinux/9/x86_64/repodata/``.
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
#: The upstream repository's folders for each release line. They are deliberately not taken from
#: b2ct, but from ``SUPPORTED`` and ``configure_repos`` in the installer minione, and from the page
#: "OpenNebula Repositories" of the upstream documentation.
UPSTREAM_FOLDERS = {
    "6.10": ("Debian/12", "AlmaLinux/8/x86_64", "AlmaLinux/9/x86_64"),
    "7.0": ("Debian/12", "AlmaLinux/9/x86_64", "AlmaLinux/10/x86_64"),
    "7.2": ("Debian/12", "Debian/13", "AlmaLinux/9/x86_64", "AlmaLinux/10/x86_64"),
    "7.4": ("Debian/12", "Debian/13", "AlmaLinux/9/x86_64", "AlmaLinux/10/x86_64"),
}
#: The release lines that are built.
VERSIONS = ("6.10", "7.0", "7.4")
#: The repository server's host name inside the containers.
SERVER = "packages.scenario.example.org"
VENDOR = vendor.Vendor("b2ct tests (not OpenNebula)", FOLDER, SERVER, key_file="repo2.key")


def _input_hash() -> str:
    """Return a hash of all inputs of the build: packages, build code and signing key."""
    inputs = [repr(packages(version)) for version in VERSIONS]
    inputs += [Path(file).read_text() for file in (__file__, vendor.__file__)]
    return hashlib.sha256("".join([*inputs, VENDOR.fingerprint]).encode()).hexdigest()


def _build_release_line(version: str, base: Path) -> None:
    """Build the apt and dnf repositories of one OpenNebula release line below ``base``.

    All releases of a distribution get the same packages, so later ones copy the first.
    """
    line_packages = packages(version)
    full_version = f"{version}.0"
    built_folders: dict[str, Path] = {}
    for folder in UPSTREAM_FOLDERS[version]:
        distribution = folder.partition("/")[0]
        if distribution in built_folders:
            shutil.copytree(built_folders[distribution], base / folder)
        elif distribution == "Debian":
            VENDOR.apt_repository(
                line_packages, full_version, base / folder, component="opennebula"
            )
        else:
            VENDOR.dnf_repository(line_packages, full_version, base / folder)
        built_folders[distribution] = base / folder


def build() -> Path:
    """Build the repository unless it is up to date, and return its folder."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    with (FOLDER / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        VENDOR.keys()
        input_hash = _input_hash()
        hash_file = FOLDER / "made-of"
        if hash_file.exists() and hash_file.read_text() == input_hash:
            return FOLDER
        shutil.rmtree(FOLDER / "repo", ignore_errors=True)
        for version in VERSIONS:
            _build_release_line(version, FOLDER / "repo" / version)
        shutil.copy(FOLDER / "repo2.key", FOLDER / "repo" / "repo2.key")
        vendor.run(
            "tar", "--create", "--file", "repo.tar", "--sort=name", "--mtime=@0", "repo",
            "server.pem", cwd=FOLDER,
        )  # fmt: skip
        hash_file.write_text(input_hash)
    return FOLDER


if __name__ == "__main__":
    print(build())
