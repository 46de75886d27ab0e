"""The sites' external resources, reused from the scenarios cvmfs_client, rocci and others."""

from __future__ import annotations

import base64
import hashlib
import io
import shutil
import tarfile
import tempfile
from pathlib import Path

from b2ct.lab.lab import Lab
from tests.containers.places import SCENARIOS
from tests.cvmfs import build as cvmfs
from tests.selinux.sites import run_on_node

_ROCCI_ARCHIVE = "rocci.tar.gz"
_ROCCI_FOLDERS = (
    *("dev", "etc", "proc", "root", "run/rocci", "sys", "tmp", "var/tmp"),
    *("usr/bin", "usr/lib/one/ruby", "usr/lib64", "usr/sbin"),
    *("opt/rocci/server/tmp", "opt/rocci/server/log"),
)


def make_downloads(folder: Path) -> None:
    """Put the files that the roles download into the folder that the host serves.

    These are a CVMFS package repository, a CRL, and a minimal mock of rOCCI's root file system.
    """
    shutil.copytree(cvmfs.build() / "repo", folder / "cvmfs")
    shutil.copy(SCENARIOS / "opennebula_cloud/files/users.crl", folder)
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary)
        for name in _ROCCI_FOLDERS:
            (root / name).mkdir(parents=True)
        (root / "usr/bin/python3").touch()
        # Without these links, systemd would try to create them, and SELinux would deny that.
        for name in ("bin", "lib", "lib64", "sbin"):
            (root / name).symlink_to(f"usr/{name}")
        Path(shutil.copy(SCENARIOS / "rocci/files/puma", root / "usr/bin")).chmod(0o755)
        root.chmod(0o755)
        with tarfile.open(folder / _ROCCI_ARCHIVE, "w:gz") as archive:
            archive.add(root, ".")


def role_variables(folder: Path, address: str) -> dict[str, object]:
    """Return the role variables that point at the files of ``make_downloads``."""
    domain = {
        "servers": ["http://server.lab.example.org:8000/cvmfs/@fqrn@"],
        "keys": [(cvmfs.FOLDER / "own.pub").read_text()],
    }
    return {
        "cvmfs_client_key_url": f"{address}/cvmfs/signing.key",
        "cvmfs_client_key_fingerprint": cvmfs.VENDOR.fingerprint,
        "cvmfs_client_domains": {"own.example.org": domain},
        "rocci_system": str(folder / _ROCCI_ARCHIVE),
        "rocci_sha256": hashlib.sha256((folder / _ROCCI_ARCHIVE).read_bytes()).hexdigest(),
    }


def copy_server_files(lab: Lab, node: str) -> None:
    """Copy the files that a site's servers.sh needs to /srv/outside on a node."""
    tar_buffer = io.BytesIO()
    with tarfile.open(fileobj=tar_buffer, mode="w") as archive:
        archive.add(cvmfs.FOLDER / "repo/cvmfs", "outside/cvmfs")
        archive.add(SCENARIOS / "ceph_client/files/cluster", "outside/cluster")
    encoded = base64.b64encode(tar_buffer.getvalue()).decode()
    run_on_node(lab, node, "base64 --decode | tar --extract --directory=/srv", encoded)
