"""The real CVMFS from the variables of README.md: its signed repositories, and its package."""

from __future__ import annotations

import hashlib
import os
import random
import re
import shutil
import ssl
import subprocess
import tempfile
import time
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import pytest

from b2ct.derived.stratum_ones import CONFIG_REPOSITORY
from tests.containers import vendor
from tests.containers.places import CACHE
from tests.containers.vendor import File, Package, run

FOLDER = CACHE / "real-cvmfs"
VENDOR = vendor.Vendor("b2ct tests (not CernVM)", FOLDER, "packages.scenario.example.org")
#: The release of Debian for which the programs must be built.
RELEASE = "debian-12"
SUITE = "bookworm"
#: ``data`` of the first repository: large files, which come in chunks, and small ones.
SIZES = (*[20_000_000] * 5, *[1_000_000] * 90, *[20_000] * 500)
REPOSITORIES = (
    "belle.cern.ch",
    "belle.kek.jp",
    "dirac.egi.eu",
    "cernvm-prod.cern.ch",
    "grid.cern.ch",
    "software.eessi.io",
)
#: Of packaging/debian/cvmfs/control, without gdb; and the libraries of the build.
_NEEDS = (
    *("adduser", "attr", "autofs", "curl", "fuse3", "gawk", "lsof", "psmisc", "libc-ares2"),
    *("libcap2", "libleveldb1d", "libpacparser1", "libprotobuf-lite32", "libsqlite3-0"),
)
_POST = "adduser --system --group --no-create-home --home /cvmfs cvmfs\n"
#: cvmfs_swissknife keeps statistics there.
_SPOOL = 'mount -t tmpfs spool /var/spool; mkdir -p "/var/spool/cvmfs/$0"; exec "$@"'
_MASTER, _KEY, _CERTIFICATE = (FOLDER / name for name in ("masterkey", "key", "crt"))


def given(variable: str) -> Path:
    """Return the path that a variable names."""
    path = Path(os.environ.get(variable) or "/nonexistent")
    if not path.exists():
        pytest.exit(f"{variable} names nothing that exists: see tests/cvmfs/README.md", 2)
    return path.resolve()


def public_key() -> str:
    """Return the key that stands for those of all domains."""
    if not _CERTIFICATE.exists():
        FOLDER.mkdir(parents=True, exist_ok=True)
        run("openssl", "genrsa", "-out", str(_MASTER), "2048")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=b2ct tests",
            "-days", "3650", "-keyout", str(_KEY), "-out", str(_CERTIFICATE))  # fmt: skip
    return run("openssl", "rsa", "-in", str(_MASTER), "-pubout")


def client_files() -> dict[str, File]:
    """Return the files of the client, with the tests' key in place of CERN's."""
    tree = given("CVMFS_TREE")
    files = {
        f"/{path.relative_to(tree)}": File(path.read_bytes(), path.stat().st_mode & 0o777)
        for path in sorted(tree.rglob("*"))
        if path.is_file() and path.name != "cvmfs_swissknife" and "keys" not in path.parts
    }
    files["/etc/auto.cvmfs"] = File('#!/bin/sh\nexec /usr/libexec/cvmfs/auto.cvmfs "$@"\n', 0o755)
    return files | {"/etc/cvmfs/keys/cern.ch/tests.pub": File(public_key())}


def package_repository() -> Path:
    """Return a repository for apt with the client; while that stays the same, so does the image."""
    files = client_files()
    folder = FOLDER / f"packages-{_mark(files, _NEEDS, _POST)}"
    if not (folder / f"apt/dists/{SUITE}-prod/InRelease").exists():
        shutil.rmtree(folder, ignore_errors=True)
        VENDOR.keys()
        folders = ("/cvmfs", "/var/lib/cvmfs")
        client = Package("cvmfs", files, folders, requires=_NEEDS, post=_POST)
        both = (client, Package("cvmfs-config-default"))
        VENDOR.apt_repository(both, "2", folder / "apt", suite=f"{SUITE}-prod")
    shutil.copy(VENDOR.folder / VENDOR.key_file, folder)
    return folder


def _data() -> list[bytes]:
    seeded = random.Random(50)
    return [seeded.randbytes(size) for size in SIZES]


@cache
def checksum(files: int = len(SIZES)) -> str:
    """Return what cksum prints for the first files of ``data``."""
    done = subprocess.run(
        ["cksum"], input=b"".join(_data()[:files]), capture_output=True, check=True
    )
    return done.stdout.decode().strip()


def published() -> Path:
    """Return the folder with the repositories and the vendor's configuration; it is kept."""
    tree = given("CVMFS_CONFIG_TREE")
    configuration = {
        str(path.relative_to(tree)): public_key().encode()
        if path.suffix == ".pub"
        else path.read_bytes()
        for path in sorted(tree.glob("etc/**/*"))
        if path.is_file()
    }
    storage = FOLDER / f"published-{_mark(configuration, SIZES, REPOSITORIES)}"
    if (storage / "complete").exists():
        return storage
    shutil.rmtree(storage, ignore_errors=True)
    _publish(storage, CONFIG_REPOSITORY, configuration)
    data = {f"data/{number:03}": content for number, content in enumerate(_data())}
    for name in REPOSITORIES:
        files = {
            "bin/hello": f"#!/bin/sh\necho hello from {name}\n".encode(),
            "bin/echo": Path("/bin/echo").read_bytes(),
            "etc/grid-security/certificates/README": b"DIRAC waits for this folder.\n",
        }
        _publish(storage, name, files | (data if name == REPOSITORIES[0] else {}))
    (storage / "complete").touch()
    return storage


def _mark(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:12]


def _publish(storage: Path, name: str, files: Mapping[str, bytes]) -> None:
    """Do what ``cvmfs_server mkfs`` and ``publish`` do, without their web server and mounts."""
    target = storage / name
    tree = given("CVMFS_TREE")
    for part in ("txn", *(f"{number:02x}" for number in range(256))):
        (target / "data" / part).mkdir(parents=True)
    (target / ".cvmfswhitelist").write_bytes(_whitelist(name))
    with tempfile.TemporaryDirectory(dir=storage) as made:
        work = Path(made)
        new, old, manifest, key = (work / part for part in ("new", "old", "manifest", "pub"))
        old.mkdir()
        key.write_text(public_key())
        for path, content in files.items():
            (new / path).parent.mkdir(parents=True, exist_ok=True)
            (new / path).write_bytes(content)
            (new / path).chmod(0o755)

        def knife(*words: object) -> None:
            upstream = f"local,{target}/data/txn,{target}"
            run("unshare", "--mount", "sh", "-ec", _SPOOL, name,
                "env", f"LD_LIBRARY_PATH={tree}/usr/lib", f"{tree}/usr/bin/cvmfs_swissknife",
                *map(str, words), "-t", made, "-r", upstream)  # fmt: skip

        named = ("-n", name, "-R", work / "reflog")
        url = f"file://{target}"
        sign = ("sign", *named, "-c", _CERTIFICATE, "-k", _KEY, "-u", url, "-m", manifest)
        knife("create", *named, "-o", manifest)
        base = re.findall(r"(?m)^C(\w+)$", manifest.read_text())[0]
        knife(*sign)
        knife("sync", "-u", new, "-s", new, "-c", old, "-b", base, "-w", url,
              "-o", manifest, "-N", name, "-K", key, "-f", "overlayfs",
              "-p", "-l", 4 << 20, "-a", 8 << 20, "-h", 16 << 20)  # fmt: skip
        knife(*sign)


def _whitelist(name: str) -> bytes:
    """As ``create_whitelist`` of cvmfs_server_util.sh."""
    certificate = ssl.PEM_cert_to_DER_cert(_CERTIFICATE.read_text())
    fingerprint = hashlib.sha1(certificate).digest().hex(":").upper()
    now, end = (
        time.strftime("%Y%m%d%H%M%S", time.gmtime(time.time() + s)) for s in (0, 3650 * 86400)
    )
    text = f"{now}\nE{end}\nN{name}\n{fingerprint}\n".encode()
    digest = hashlib.sha1(text).hexdigest().encode()
    argv = ["openssl", "pkeyutl", "-sign", "-inkey", _MASTER]
    signature = subprocess.run(argv, input=digest, capture_output=True, check=True).stdout
    return b"%s--\n%s\n%s" % (text, digest, signature)
