"""Environments for the versions of blivet, Anaconda's storage library, in EL 8 to 10.

Each version needs its own libblockdev, and therefore its own Debian release. The packages are
unpacked into a separate folder, not installed, and their Python runs from there with their own
libraries. This needs no root and changes nothing on this host.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.containers import apt
from tests.containers.places import CACHE
from tests.containers.session import locked

_HERE = Path(__file__).parent
_PACKAGES = ("python3-blockdev", "python3-bytesize", "python3-parted", "python3-pyudev",
             "python3-selinux")  # fmt: skip
_ARCHITECTURE = "x86_64-linux-gnu"


@dataclass(frozen=True)
class BlivetEnvironment:
    """A blivet version: the name of its pip requirements, and its Debian suite and packages."""

    name: str
    suite: str
    packages: tuple[str, ...]

    @property
    def requirements(self) -> Path:
        """The pip requirements file with blivet's version and hash."""
        return _HERE / f"{self.name}.txt"

    def plan(self, layouts: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
        """Return what blivet plans for each layout, all in one process; see planner.py.

        The planner runs in the unpacked Debian release's Python, started through that release's own
        dynamic loader and libraries.
        """
        root = self._ensure_root()
        libraries = [root / "usr/lib" / _ARCHITECTURE, root / "lib" / _ARCHITECTURE]
        loader = next(
            path for folder in libraries if (path := folder / "ld-linux-x86-64.so.2").exists()
        )
        result = subprocess.run(
            [loader, "--library-path", ":".join(map(str, libraries)),
             (root / "usr/bin/python3").resolve(), _HERE / "planner.py"],
            # PATH is empty, because any program that blivet ran would be this host's, not the
            # installer's.
            env={
                "PATH": "",
                "LC_ALL": "C.UTF-8",
                "PYTHONHOME": str(root / "usr"),
                "PYTHONPATH": f"{root}/usr/lib/python3/dist-packages:{root}/blivet",
                "GI_TYPELIB_PATH": str(libraries[0] / "girepository-1.0"),
            },
            input=json.dumps(layouts), check=False, capture_output=True, text=True,
        )  # fmt: skip
        if result.returncode:
            raise RuntimeError(f"blivet of {self.name} failed:\n{result.stderr[-3000:]}")
        plans: list[dict[str, Any]] = json.loads(result.stdout)
        return plans

    def _ensure_root(self) -> Path:
        """Return the cached folder with blivet and its dependencies; build it if it is missing."""
        recipe = "\n".join([*self.packages, apt.sources(self.suite), self.requirements.read_text()])
        digest = hashlib.sha256(recipe.encode()).hexdigest()[:16]
        folder = CACHE / "blivet" / self.name
        target = folder / digest
        with locked(f"blivet-{self.name}"):
            if not target.exists():
                shutil.rmtree(folder, ignore_errors=True)
                folder.mkdir(parents=True)
                with tempfile.TemporaryDirectory(dir=folder) as temp_folder:
                    root = Path(temp_folder) / "root"
                    self._build_root(root)
                    root.rename(target)
        return target

    def _build_root(self, root: Path) -> None:
        """Unpack the Debian packages into ``root``, and install blivet there with pip."""
        sources = root.with_name("sources.list")
        sources.write_text(apt.sources(self.suite))
        _run(
            "mmdebstrap", "--quiet", "--mode=chrootless", "--variant=extract",
            f"--include={','.join(self.packages)}",
            "--aptopt=APT::Install-Recommends false",
            *(f"--aptopt={line}" for line in apt.options()),
            self.suite, root, sources,
        )  # fmt: skip
        _run(
            sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", "install",
            "--no-deps", "--only-binary=:all:", "--require-hashes", "--target", root / "blivet",
            "--requirement", self.requirements,
        )  # fmt: skip


def _run(*command: str | Path) -> None:
    result = subprocess.run(command, check=False, capture_output=True, text=True)
    if result.returncode:
        raise RuntimeError(f"{command[0]} failed:\n{result.stderr[-3000:]}")


_EL9 = BlivetEnvironment(
    "el9", "bookworm", (*_PACKAGES, "libblockdev-lvm2", "libblockdev-mdraid2", "python3-six")
)
_EL10 = BlivetEnvironment(
    "el10", "trixie", (*_PACKAGES, "libblockdev-lvm3", "libblockdev-mdraid3", "python3-dasbus")
)
#: By major release of Enterprise Linux.
ENVIRONMENTS = {8: _EL9, 9: _EL9, 10: _EL10}
