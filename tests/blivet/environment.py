"""blivet, the installers' storage library, in the versions of EL 8 to 10, with what it runs on.

Each version needs its own libblockdev, and so its own release of Debian. The packages are unpacked
into a folder of their own, never installed, and their Python runs from there with their own
libraries. That needs no root, and touches nothing of this machine.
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
class Environment:
    """One version of blivet: the list that pip installs it from, and Debian packages below it."""

    name: str
    suite: str
    packages: tuple[str, ...]

    @property
    def requirements(self) -> Path:
        """The list with blivet's version and hash."""
        return _HERE / f"{self.name}.txt"

    def plan(self, layouts: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
        """Return what blivet plans for each layout, all in one process; see planner.py."""
        root = self._ensure()
        libraries = [root / "usr/lib" / _ARCHITECTURE, root / "lib" / _ARCHITECTURE]
        loader = next(
            path for folder in libraries if (path := folder / "ld-linux-x86-64.so.2").exists()
        )
        done = subprocess.run(
            [loader, "--library-path", ":".join(map(str, libraries)),
             (root / "usr/bin/python3").resolve(), _HERE / "planner.py"],
            # An empty PATH: whatever blivet would run is this machine's, not the installer's.
            env={
                "PATH": "",
                "LC_ALL": "C.UTF-8",
                "PYTHONHOME": str(root / "usr"),
                "PYTHONPATH": f"{root}/usr/lib/python3/dist-packages:{root}/blivet",
                "GI_TYPELIB_PATH": str(libraries[0] / "girepository-1.0"),
            },
            input=json.dumps(layouts), check=False, capture_output=True, text=True,
        )  # fmt: skip
        if done.returncode:
            raise RuntimeError(f"blivet of {self.name} failed:\n{done.stderr[-3000:]}")
        plans: list[dict[str, Any]] = json.loads(done.stdout)
        return plans

    def _ensure(self) -> Path:
        """Return the folder with blivet and all that it needs; make it if it is not there."""
        recipe = "\n".join([*self.packages, apt.sources(self.suite), self.requirements.read_text()])
        digest = hashlib.sha256(recipe.encode()).hexdigest()[:16]
        folder = CACHE / "blivet" / self.name
        target = folder / digest
        with locked(f"blivet-{self.name}"):
            if not target.exists():
                shutil.rmtree(folder, ignore_errors=True)
                folder.mkdir(parents=True)
                with tempfile.TemporaryDirectory(dir=folder) as made:
                    root = Path(made) / "root"
                    self._make(root)
                    root.rename(target)
        return target

    def _make(self, root: Path) -> None:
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
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed:\n{done.stderr[-3000:]}")


_EL9 = Environment(
    "el9", "bookworm", (*_PACKAGES, "libblockdev-lvm2", "libblockdev-mdraid2", "python3-six")
)
_EL10 = Environment(
    "el10", "trixie", (*_PACKAGES, "libblockdev-lvm3", "libblockdev-mdraid3", "python3-dasbus")
)
#: By major release of Enterprise Linux.
ENVIRONMENTS = {8: _EL9, 9: _EL9, 10: _EL10}
