"""Build mock CVMFS deb and rpm packages, their signed repository, and test CVMFS repositories.

Usage: python -m tests.cvmfs.build      (it prints the folder)

::

    signing.key, fingerprint, ca.pem, server.pem      as of tests.containers.vendor
    vendor.pub, own.pub and their private keys         keys of CVMFS repositories
    repo/apt, repo/yum/cvmfs/EL/9/x86_64              packages
    repo/cvmfs/NAME/.cvmfswhitelist …                 repositories
"""

from __future__ import annotations

import fcntl
import hashlib
import shutil
from pathlib import Path

from tests.containers import vendor
from tests.containers.places import CACHE
from tests.containers.vendor import File, Package

FOLDER = CACHE / "cvmfs"
DEBIAN_SUITES = ("bookworm", "trixie")
EL_MAJORS = ("9",)
#: The host name under which containers reach the package server.
SERVER = "packages.scenario.example.org"
VENDOR = vendor.Vendor("b2ct tests (not CernVM)", FOLDER, SERVER)
UNTRUSTED_VENDOR = vendor.Vendor("b2ct tests (a stranger)", FOLDER / "stranger", SERVER)
#: The CVMFS repositories, each with the name of the key that signs it.
REPOSITORIES = {
    "known.vendor.example.org": "vendor",
    "belle.own.example.org": "own",
    # Its domain trusts the site's own key, but it is signed with a different key.
    "forged.own.example.org": "vendor",
}
_FILES = Path(__file__).parent / "files"


def packages() -> tuple[Package, ...]:
    """Return the mock packages that a CVMFS client installs."""
    programs = {
        path: File((_FILES / Path(path).name).read_text(), 0o755)
        for path in ("/usr/bin/cvmfs2", "/usr/bin/cvmfs_config", "/usr/bin/cvmfs_talk",
                     "/usr/sbin/mount.cvmfs", "/etc/auto.cvmfs")
    }  # fmt: skip
    defaults = "CVMFS_HTTP_PROXY=\nCVMFS_QUOTA_LIMIT=4000\nCVMFS_CACHE_BASE=/var/lib/cvmfs\n"
    domain = (
        "CVMFS_SERVER_URL=http://stratum-one.example.org/cvmfs/@fqrn@\n"
        "CVMFS_KEYS_DIR=/etc/cvmfs/keys/vendor.example.org\n"
    )
    return (
        Package(
            "cvmfs",
            files={**programs, "/etc/cvmfs/default.conf": File(defaults)},
            folders=("/etc/cvmfs/config.d", "/etc/cvmfs/default.d", "/var/lib/cvmfs", "/cvmfs"),
            requires=("cvmfs-config-default",),
        ),
        Package(
            "cvmfs-config-default",
            files={
                "/etc/cvmfs/domain.d/vendor.example.org.conf": File(domain),
                "/etc/cvmfs/keys/vendor.example.org/vendor.pub": File(
                    (FOLDER / "vendor.pub").read_text()
                ),
            },
        ),
    )


def _create_keys() -> None:
    """Create the package signing keys and the CVMFS key pairs, unless they exist."""
    VENDOR.keys()
    UNTRUSTED_VENDOR.folder.mkdir(exist_ok=True)
    UNTRUSTED_VENDOR.keys()
    for name in ("vendor", "own"):
        key = FOLDER / f"{name}.key"
        if not key.exists():
            vendor.run("openssl", "genrsa", "-out", str(key), "2048")
            vendor.run(
                "openssl", "rsa", "-in", str(key), "-pubout", "-out", str(FOLDER / f"{name}.pub")
            )


def _write_cvmfs_repositories(root: Path) -> None:
    """Write each mock CVMFS repository below ``root``, with a signed whitelist."""
    for name, signer in REPOSITORIES.items():
        folder = root / name
        folder.mkdir(parents=True)
        (folder / ".cvmfswhitelist").write_text(f"{name}\n")
        (folder / ".cvmfspublished").write_text(f"N{name}\n")
        (folder / "hello").write_text(f"hello from {name}\n")
        vendor.run(
            "openssl", "dgst", "-sha256", "-sign", str(FOLDER / f"{signer}.key"), "-out",
            str(folder / ".cvmfswhitelist.sig"), str(folder / ".cvmfswhitelist"),
        )  # fmt: skip


def _input_digest() -> str:
    """Return a hash of everything that the build depends on."""
    inputs = [repr(packages()), VENDOR.fingerprint, UNTRUSTED_VENDOR.fingerprint]
    inputs += [Path(file).read_text() for file in (__file__, vendor.__file__)]
    return hashlib.sha256("".join(inputs).encode()).hexdigest()


def build() -> Path:
    """Build the repositories unless the cached build is current, and return their folder."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    with (FOLDER / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        _create_keys()
        digest = _input_digest()
        digest_file = FOLDER / "made-of"
        if digest_file.exists() and digest_file.read_text() == digest:
            return FOLDER
        repo = FOLDER / "repo"
        shutil.rmtree(repo, ignore_errors=True)
        for release in DEBIAN_SUITES:
            VENDOR.apt_repository(packages(), "2.11.5", repo / "apt", suite=f"{release}-prod")
        for major in EL_MAJORS:
            VENDOR.dnf_repository(packages(), "2.11.5", repo / "yum/cvmfs/EL" / major / "x86_64")
        # The same packages, signed with an untrusted key.
        UNTRUSTED_VENDOR.apt_repository(
            packages(), "2.11.5", repo / "stranger/apt", suite=f"{DEBIAN_SUITES[0]}-prod"
        )
        UNTRUSTED_VENDOR.dnf_repository(
            packages(), "2.11.5", repo / "stranger/yum/cvmfs/EL" / EL_MAJORS[0] / "x86_64"
        )
        shutil.copy(FOLDER / "signing.key", repo / "signing.key")
        shutil.copy(UNTRUSTED_VENDOR.folder / "signing.key", repo / "stranger.key")
        _write_cvmfs_repositories(repo / "cvmfs")
        vendor.run(
            "tar", "--create", "--file", "repo.tar", "--sort=name", "--mtime=@0", "repo",
            "server.pem", cwd=FOLDER,
        )  # fmt: skip
        digest_file.write_text(digest)
    return FOLDER


if __name__ == "__main__":
    print(build())
