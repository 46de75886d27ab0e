"""What the sites get from others. It is that of the scenarios cvmfs_client, rocci and so on."""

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
from tests.selinux.sites import output

_ROCCI = "rocci.tar.gz"
_ROCCI_FOLDERS = (
    *("dev", "etc", "proc", "root", "run/rocci", "sys", "tmp", "var/tmp"),
    *("usr/bin", "usr/lib/one/ruby", "usr/lib64", "usr/sbin"),
    *("opt/rocci/server/tmp", "opt/rocci/server/log"),
)


def make(folder: Path) -> None:
    """Put the files that the roles fetch into the folder that the host serves."""
    shutil.copytree(cvmfs.build() / "repo", folder / "cvmfs")
    shutil.copy(SCENARIOS / "opennebula_cloud/files/users.crl", folder)
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary)
        for name in _ROCCI_FOLDERS:
            (root / name).mkdir(parents=True)
        (root / "usr/bin/python3").touch()
        # systemd would try to make what a real system has, and SELinux refuses that.
        for name in ("bin", "lib", "lib64", "sbin"):
            (root / name).symlink_to(f"usr/{name}")
        Path(shutil.copy(SCENARIOS / "rocci/files/puma", root / "usr/bin")).chmod(0o755)
        root.chmod(0o755)
        with tarfile.open(folder / _ROCCI, "w:gz") as archive:
            archive.add(root, ".")


def variables(folder: Path, address: str) -> dict[str, object]:
    """Return the variables that lead the roles to these files."""
    domain = {
        "servers": ["http://server.lab.example.org:8000/cvmfs/@fqrn@"],
        "keys": [(cvmfs.FOLDER / "own.pub").read_text()],
    }
    return {
        "cvmfs_client_key_url": f"{address}/cvmfs/signing.key",
        "cvmfs_client_key_fingerprint": cvmfs.VENDOR.fingerprint,
        "cvmfs_client_domains": {"own.example.org": domain},
        "rocci_system": str(folder / _ROCCI),
        "rocci_sha256": hashlib.sha256((folder / _ROCCI).read_bytes()).hexdigest(),
    }


def send(lab: Lab, node: str) -> None:
    """Bring the files for a site's servers.sh to /srv/outside."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        archive.add(cvmfs.FOLDER / "repo/cvmfs", "outside/cvmfs")
        archive.add(SCENARIOS / "ceph_client/files/cluster", "outside/cluster")
    text = base64.b64encode(packed.getvalue()).decode()
    output(lab, node, "base64 --decode | tar --extract --directory=/srv", text)
