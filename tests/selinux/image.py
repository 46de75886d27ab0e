"""Build a guest's disk: the EL-like container, plus a kernel, the lab's programs and a policy.

SELinux labels are set here, before any role has run. Relabelling after the roles would hide the
files that they leave with a wrong label.
"""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

import yaml

from b2ct.lab import image as lab
from tests.containers import el, images
from tests.containers.places import RECIPES
from tests.containers.session import locked

HERE = Path(__file__).parent
_PACKAGES_FILE = HERE / "packages.yml"
_SHAPE_SCRIPT = HERE / "shape.sh"
_CONTAINER = images.ALL["el9"]


def _cached(name: str, sources: Iterable[Path], make: Callable[[Path], None]) -> Path:
    """Return the cache folder for these source files; fill it with ``make`` if it is missing."""
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in sources)).hexdigest()
    folder = lab.cache_folder() / f"{name}-{digest[:16]}"
    if not folder.is_dir():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="making-", dir=folder.parent) as temporary:
            result = Path(temporary, "result")
            result.mkdir()
            make(result)
            result.rename(folder)
    return folder


def _bootstrap(folder: Path) -> None:
    """Bootstrap the EL-like system into ``folder``, with the packages of packages.yml."""
    entries = yaml.safe_load(_PACKAGES_FILE.read_text()).values()
    names = " ".join(entry[0] if isinstance(entry, list) else entry for entry in entries)
    hooks = (
        f'sh {lab.GUEST_FILES}/early.sh "$1"',
        f'INITRD=No chroot "$1" apt-get --yes --quiet install {names}',
        'mkdir -p "$1/etc/iscsi" "$1/etc/libvirt"',
        f'sh {lab.GUEST_FILES}/setup.sh "$1"',
    )
    images.bootstrap(_CONTAINER, folder, [f"--customize-hook={hook}" for hook in hooks])


def ensure(policy: Path) -> lab.GuestImage:
    """Return the disk image with this SELinux policy; build it unless it is cached."""
    el_recipe_files = [RECIPES / name for name in ("debian-base.txt", "el-base.yml", "el-shape.sh")]
    recipe = [_PACKAGES_FILE, el.key_file(), *el_recipe_files, *sorted(lab.GUEST_FILES.iterdir())]
    system = _cached("selinux-system", recipe, _bootstrap)
    with locked("el-repository"):
        repository = el.update(system / "state")

    def pack(folder: Path) -> None:
        """Unpack the system, add repository and policy, and let shape.sh build the disk."""
        tree = folder / "tree"
        tree.mkdir()
        subprocess.run(["tar", "-xf", system / "root.tar", "--xattrs", "-C", tree], check=True)
        el.make_base(tree / "var/lib/dpkg/status", tree / "tmp/packages", _PACKAGES_FILE)
        shutil.copytree(repository, tree / "srv/el-repository")
        shutil.copytree(policy, tree / "tmp/policy")
        shape_command = ["unshare", "--mount", "sh", _SHAPE_SCRIPT]
        subprocess.run(shape_command, cwd=folder, check=True)
        shutil.rmtree(tree)

    policy_files = sorted(file for file in policy.rglob("*") if file.is_file())
    sources = [*recipe, _SHAPE_SCRIPT, repository / "repodata/repomd.xml", *policy_files]
    return lab.GuestImage(_cached("selinux-image", sources, pack))
