"""A single-node Ceph from unpacked Debian packages, run on the test host until the session ends."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.lab.cloud.cloud import TIMEOUT_S
from tests.lab.cloud.datastore_variants import FSID
from tests.lab.cloud.variants import GATEWAY
from tests.lab.marker import MARKER
from tests.support.debs import unpack_with_dependencies

_PACKAGES = ("ceph-base", "ceph-common", "ceph-mgr", "ceph-mon", "ceph-osd", "librados2", "librbd1")
_SCRIPT = Path(__file__).with_name("ceph-cluster.sh")


@dataclass(frozen=True)
class CephServer:
    folder: Path

    def unpack(self) -> None:
        """Unpack the Ceph packages into the folder, unless they are already there."""
        if not (self.folder / "packages").exists():
            unfinished = self.folder / "unpacking"
            unfinished.mkdir(parents=True, exist_ok=True)
            unpack_with_dependencies(unfinished, *_PACKAGES)
            unfinished.rename(self.folder / "packages")

    def start(self) -> None:
        """Start the Ceph daemons that are not running yet."""
        self.unpack()
        self._run("sh", str(_SCRIPT), str(self.folder), FSID, GATEWAY, MARKER)

    def key(self) -> str:
        """Return the CephX key of ``client.libvirt``."""
        return self._run("ceph", "auth", "get-key", "client.libvirt").strip()

    def images(self) -> list[str]:
        """Return the names of the RBD images in the pool ``one``."""
        return self._run("rbd", "ls", "one").split()

    def _run(self, *argv: str) -> str:
        """Run a command with the unpacked Ceph programs and libraries; return its stdout."""
        root = self.folder / "packages"
        libraries = (
            "lib/x86_64-linux-gnu",
            "usr/lib/x86_64-linux-gnu",
            "usr/lib/x86_64-linux-gnu/ceph",
        )
        variables = os.environ | {
            "CEPH_CONF": str(self.folder / "ceph.conf"),
            "PATH": f"{root}/usr/bin:/usr/bin:/bin",
            "LD_LIBRARY_PATH": ":".join(str(root / folder) for folder in libraries),
            "PYTHONPATH": f"{root}/usr/lib/python3/dist-packages",
        }
        # Ceph makes its standard error non-blocking, which Ansible would then refuse.
        with (self.folder / "errors.log").open("a") as log:
            return subprocess.check_output(
                argv, env=variables, stderr=log, text=True, timeout=TIMEOUT_S
            )
