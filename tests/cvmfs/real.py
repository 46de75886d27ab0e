"""Package the real CVMFS client and publish signed repositories; README.md lists the inputs."""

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
#: The Debian release for which the CVMFS binaries must be built.
RELEASE = "debian-12"
SUITE = "bookworm"
#: File sizes in ``data/`` of the first repository: large files, which CVMFS splits into chunks, and
#: small files.
DATA_FILE_SIZES = (*[20_000_000] * 5, *[1_000_000] * 90, *[20_000] * 500)
REPOSITORIES = (
    "belle.cern.ch",
    "belle.kek.jp",
    "dirac.egi.eu",
    "cernvm-prod.cern.ch",
    "grid.cern.ch",
    "software.eessi.io",
)
#: The dependencies in packaging/debian/cvmfs/control, without gdb, plus the libraries that the
#: build links to.
_DEPENDENCIES = (
    *("adduser", "attr", "autofs", "curl", "fuse3", "gawk", "lsof", "psmisc", "libc-ares2"),
    *("libcap2", "libleveldb1d", "libpacparser1", "libprotobuf-lite32", "libsqlite3-0"),
)
_POSTINST = "adduser --system --group --no-create-home --home /cvmfs cvmfs\n"
#: cvmfs_swissknife writes statistics to /var/spool/cvmfs, so run it with a tmpfs there.
_WITH_TMP_SPOOL = 'mount -t tmpfs spool /var/spool; mkdir -p "/var/spool/cvmfs/$0"; exec "$@"'
_MASTER_KEY, _KEY, _CERTIFICATE = (FOLDER / name for name in ("masterkey", "key", "crt"))


def path_from_env(variable: str) -> Path:
    """Return the path in an environment variable; abort pytest if the path does not exist."""
    path = Path(os.environ.get(variable) or "/nonexistent")
    if not path.exists():
        pytest.exit(f"{variable} names nothing that exists: see tests/cvmfs/README.md", 2)
    return path.resolve()


def public_key() -> str:
    """Return the test public key that replaces every domain's key; create it on first use."""
    if not _CERTIFICATE.exists():
        FOLDER.mkdir(parents=True, exist_ok=True)
        run("openssl", "genrsa", "-out", str(_MASTER_KEY), "2048")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=b2ct tests",
            "-days", "3650", "-keyout", str(_KEY), "-out", str(_CERTIFICATE))  # fmt: skip
    return run("openssl", "rsa", "-in", str(_MASTER_KEY), "-pubout")


def client_files() -> dict[str, File]:
    """Return the files of the client, with the tests' key in place of CERN's."""
    tree = path_from_env("CVMFS_TREE")
    files = {
        f"/{path.relative_to(tree)}": File(path.read_bytes(), path.stat().st_mode & 0o777)
        for path in sorted(tree.rglob("*"))
        if path.is_file() and path.name != "cvmfs_swissknife" and "keys" not in path.parts
    }
    files["/etc/auto.cvmfs"] = File('#!/bin/sh\nexec /usr/libexec/cvmfs/auto.cvmfs "$@"\n', 0o755)
    return files | {"/etc/cvmfs/keys/cern.ch/tests.pub": File(public_key())}


def package_repository() -> Path:
    """Return an apt repository with the client, cached so that the image is not rebuilt."""
    files = client_files()
    folder = FOLDER / f"packages-{_short_digest(files, _DEPENDENCIES, _POSTINST)}"
    if not (folder / f"apt/dists/{SUITE}-prod/InRelease").exists():
        shutil.rmtree(folder, ignore_errors=True)
        VENDOR.keys()
        folders = ("/cvmfs", "/var/lib/cvmfs")
        client = Package("cvmfs", files, folders, requires=_DEPENDENCIES, post=_POSTINST)
        packages = (client, Package("cvmfs-config-default"))
        VENDOR.apt_repository(packages, "2", folder / "apt", suite=f"{SUITE}-prod")
    shutil.copy(VENDOR.folder / VENDOR.key_file, folder)
    return folder


def _data_files() -> list[bytes]:
    """Return the reproducible random contents of the files in ``data/``."""
    seeded = random.Random(50)
    return [seeded.randbytes(size) for size in DATA_FILE_SIZES]


@cache
def data_checksum(file_count: int = len(DATA_FILE_SIZES)) -> str:
    """Return the cksum output for the first ``file_count`` files of ``data/``, concatenated."""
    result = subprocess.run(
        ["cksum"], input=b"".join(_data_files()[:file_count]), capture_output=True, check=True
    )
    return result.stdout.decode().strip()


def published_repositories() -> Path:
    """Publish the test repositories and the config repository once; return their folder."""
    tree = path_from_env("CVMFS_CONFIG_TREE")
    configuration = {
        str(path.relative_to(tree)): public_key().encode()
        if path.suffix == ".pub"
        else path.read_bytes()
        for path in sorted(tree.glob("etc/**/*"))
        if path.is_file()
    }
    storage = FOLDER / f"published-{_short_digest(configuration, DATA_FILE_SIZES, REPOSITORIES)}"
    if (storage / "complete").exists():
        return storage
    shutil.rmtree(storage, ignore_errors=True)
    _publish(storage, CONFIG_REPOSITORY, configuration)
    data = {f"data/{index:03}": content for index, content in enumerate(_data_files())}
    for name in REPOSITORIES:
        files = {
            "bin/hello": f"#!/bin/sh\necho hello from {name}\n".encode(),
            "bin/echo": Path("/bin/echo").read_bytes(),
            "etc/grid-security/certificates/README": b"DIRAC waits for this folder.\n",
        }
        _publish(storage, name, files | (data if name == REPOSITORIES[0] else {}))
    (storage / "complete").touch()
    return storage


def _short_digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:12]


def _publish(storage: Path, name: str, files: Mapping[str, bytes]) -> None:
    """Create, sign and publish a CVMFS repository with these files, below ``storage``.

    This does what ``cvmfs_server mkfs`` and ``publish`` do, without their web server and mounts.
    Large files are split into chunks of 4 to 16 MiB.
    """
    target = storage / name
    tree = path_from_env("CVMFS_TREE")
    for part in ("txn", *(f"{number:02x}" for number in range(256))):
        (target / "data" / part).mkdir(parents=True)
    (target / ".cvmfswhitelist").write_bytes(_whitelist(name))
    with tempfile.TemporaryDirectory(dir=storage) as temp_dir:
        work = Path(temp_dir)
        new_tree, empty_tree, manifest, key = (
            work / part for part in ("new", "old", "manifest", "pub")
        )
        empty_tree.mkdir()
        key.write_text(public_key())
        for path, content in files.items():
            (new_tree / path).parent.mkdir(parents=True, exist_ok=True)
            (new_tree / path).write_bytes(content)
            (new_tree / path).chmod(0o755)

        def swissknife(*arguments: object) -> None:
            upstream = f"local,{target}/data/txn,{target}"
            run("unshare", "--mount", "sh", "-ec", _WITH_TMP_SPOOL, name,
                "env", f"LD_LIBRARY_PATH={tree}/usr/lib", f"{tree}/usr/bin/cvmfs_swissknife",
                *map(str, arguments), "-t", temp_dir, "-r", upstream)  # fmt: skip

        name_args = ("-n", name, "-R", work / "reflog")
        url = f"file://{target}"
        sign_args = ("sign", *name_args, "-c", _CERTIFICATE, "-k", _KEY, "-u", url, "-m", manifest)
        swissknife("create", *name_args, "-o", manifest)
        root_hash = re.findall(r"(?m)^C(\w+)$", manifest.read_text())[0]
        swissknife(*sign_args)
        swissknife("sync", "-u", new_tree, "-s", new_tree, "-c", empty_tree, "-b", root_hash, "-w",
                   url,
                   "-o", manifest, "-N", name, "-K", key, "-f", "overlayfs",
                   "-p", "-l", 4 << 20, "-a", 8 << 20, "-h", 16 << 20)  # fmt: skip
        swissknife(*sign_args)


def _whitelist(name: str) -> bytes:
    """Return a signed whitelist, as ``create_whitelist`` in cvmfs_server_util.sh writes it."""
    certificate = ssl.PEM_cert_to_DER_cert(_CERTIFICATE.read_text())
    fingerprint = hashlib.sha1(certificate).digest().hex(":").upper()
    now, expiry = (
        time.strftime("%Y%m%d%H%M%S", time.gmtime(time.time() + offset_s))
        for offset_s in (0, 3650 * 86400)
    )
    text = f"{now}\nE{expiry}\nN{name}\n{fingerprint}\n".encode()
    digest = hashlib.sha1(text).hexdigest().encode()
    argv = ["openssl", "pkeyutl", "-sign", "-inkey", _MASTER_KEY]
    signature = subprocess.run(argv, input=digest, capture_output=True, check=True).stdout
    return b"%s--\n%s\n%s" % (text, digest, signature)
