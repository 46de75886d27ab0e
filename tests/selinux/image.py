"""The disk of a guest: the EL-shaped container, with a kernel, the lab's programs and a policy.

Labels are set here, before any role has run. A relabelling after the roles would hide the files
that they leave with a wrong label.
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
_PACKAGES = HERE / "packages.yml"
_SHAPE = HERE / "shape.sh"
_CONTAINER = images.ALL["el9"]


def _cached(name: str, sources: Iterable[Path], make: Callable[[Path], None]) -> Path:
    """Return the folder that is made from these files; make it if there is none."""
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
    listed = yaml.safe_load(_PACKAGES.read_text()).values()
    names = " ".join(one[0] if isinstance(one, list) else one for one in listed)
    hooks = (
        f'sh {lab.GUEST_FILES}/early.sh "$1"',
        f'INITRD=No chroot "$1" apt-get --yes --quiet install {names}',
        'mkdir -p "$1/etc/iscsi" "$1/etc/libvirt"',
        f'sh {lab.GUEST_FILES}/setup.sh "$1"',
    )
    images.bootstrap(_CONTAINER, folder, [f"--customize-hook={hook}" for hook in hooks])


def ensure(policy: Path) -> lab.GuestImage:
    """Return the disk with a policy; build it if there is none."""
    shaped = [RECIPES / name for name in ("debian-base.txt", "el-base.yml", "el-shape.sh")]
    recipe = [_PACKAGES, el.key_file(), *shaped, *sorted(lab.GUEST_FILES.iterdir())]
    system = _cached("selinux-system", recipe, _bootstrap)
    with locked("el-repository"):
        repository = el.update(system / "state")

    def pack(folder: Path) -> None:
        tree = folder / "tree"
        tree.mkdir()
        subprocess.run(["tar", "-xf", system / "root.tar", "--xattrs", "-C", tree], check=True)
        el.make_base(tree / "var/lib/dpkg/status", tree / "tmp/packages", _PACKAGES)
        shutil.copytree(repository, tree / "srv/el-repository")
        shutil.copytree(policy, tree / "tmp/policy")
        shape = ["unshare", "--mount", "sh", _SHAPE]
        subprocess.run(shape, cwd=folder, check=True)
        shutil.rmtree(tree)

    files = sorted(file for file in policy.rglob("*") if file.is_file())
    sources = [*recipe, _SHAPE, repository / "repodata/repomd.xml", *files]
    return lab.GuestImage(_cached("selinux-image", sources, pack))
