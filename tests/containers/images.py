"""Build the test containers' images from Debian's packages, cached by the hash of the recipe."""

from __future__ import annotations

import hashlib
import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.containers import apt, el
from tests.containers.places import CACHE, IMAGES, RECIPES
from tests.containers.session import locked, podman_environment


@dataclass(frozen=True)
class Image:
    """The recipe of a test image.

    ``shape`` is the script in tests/images that gives it the layout of Debian or EL, and
    ``arguments`` go to that script. ``packages`` are installed on top of the base list.
    """

    name: str
    #: The Debian release that provides the userland.
    suite: str
    shape: str
    arguments: tuple[str, ...] = ()
    packages: tuple[str, ...] = field(default=())

    @property
    def is_el(self) -> bool:
        """Whether the image imitates Enterprise Linux."""
        return self.shape == "el-shape.sh"


_EL_PACKAGES = ("dnf", "gpg", "openssh-client", "passwd", "python3-dnf", "rpm", "udev")
ALL = {
    image.name: image
    for image in (
        Image("debian12", "bookworm", "debian-shape.sh"),
        Image("debian13", "trixie", "debian-shape.sh"),
        Image("el9", "bookworm", "el-shape.sh", ("9",), _EL_PACKAGES),
    )
}


def ensure(names: Sequence[str], say: object = print) -> None:
    """Build those of the named images that are missing, and the RPM repository for EL images."""
    for name in names:
        image = ALL[name]
        with locked(f"image-{name}"):
            tag = reference(image)
            if not _exists(tag):
                say(f"making the image {name} (about half a minute of CPU time)")  # type: ignore[operator]
                _build_image(image, tag)
    if any(ALL[name].is_el for name in names):
        el_repository()


def el_repository() -> Path:
    """Return the folder of the RPM repository for the EL-like images; build it if needed."""
    with locked("el-repository"):
        return el.update(state_folder(ALL["el9"]))


def reference(image: Image) -> str:
    """Return an image's podman reference, whose tag is the hash of its recipe."""
    recipe = {
        "image": [image.name, image.suite, *image.arguments],
        "packages": _packages(image),
        "shape": _read_recipe(image.shape) + _read_recipe("debian-shape.sh"),
        "sources": apt.sources(image.suite),
        "options": apt.options(),
    }
    if image.is_el:
        recipe["base"] = _read_recipe("el-base.yml")
        recipe["key"] = el.public_key()
    digest = hashlib.sha256(json.dumps(recipe, sort_keys=True).encode()).hexdigest()
    return f"localhost/b2ct-test/{image.name}:{digest[:16]}"


def state_folder(image: Image) -> Path:
    """Return the folder with an image's dpkg and apt state, saved before any conversion to EL."""
    return IMAGES / "state" / reference(image).rpartition(":")[2]


def _read_recipe(name: str) -> str:
    return (RECIPES / name).read_text()


def _packages(image: Image) -> list[str]:
    lines = _read_recipe("debian-base.txt").splitlines()
    base = [line for line in lines if line and not line.startswith("#")]
    return sorted({*base, *image.packages})


def _podman(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run podman on the image cache's private storage, without checking the exit code."""
    IMAGES.mkdir(parents=True, exist_ok=True)
    storage = IMAGES / "storage.conf"
    text = f'[storage]\ndriver = "overlay"\ngraphroot = "{IMAGES}/graph"\n'
    storage.write_text(text + f'runroot = "{IMAGES}/run"\n')
    configuration = IMAGES / "containers.conf"
    configuration.write_text(
        '[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\n'
        f'static_dir = "{IMAGES}/libpod"\ntmp_dir = "{IMAGES}/tmp"\n'
    )
    return subprocess.run(
        ["podman", *arguments],
        env=podman_environment()
        | {"CONTAINERS_STORAGE_CONF": str(storage), "CONTAINERS_CONF": str(configuration)},
        check=False, capture_output=True, text=True,
    )  # fmt: skip


def _exists(tag: str) -> bool:
    return _podman("image", "exists", tag).returncode == 0


def _build_image(image: Image, tag: str) -> None:
    """Bootstrap an image, import it into podman as ``tag``, and store its state folder."""
    with tempfile.TemporaryDirectory(dir=CACHE) as temporary:
        folder = Path(temporary)
        state = folder / "state"
        bootstrap(image, folder, _script_hooks("debian-shape.sh"))
        result = _podman(
            "import", "--change", 'CMD ["/sbin/init"]', "--change", "STOPSIGNAL SIGRTMIN+3",
            str(folder / "root.tar"), tag,
        )  # fmt: skip
        if result.returncode:
            raise SystemExit(
                f"podman does not take the image {image.name}: {result.stderr.strip()}"
            )
        target = state_folder(image)
        shutil.rmtree(target, ignore_errors=True)
        target.parent.mkdir(exist_ok=True)
        state.rename(target)


def bootstrap(image: Image, folder: Path, hooks: Sequence[str]) -> None:
    """Run mmdebstrap to write ``root.tar`` and ``state`` into a folder.

    The ``hooks`` run before an EL-like image is converted to EL's layout.
    """
    state = folder / "state"
    quoted_state = shlex.quote(str(state))
    (state / "lists").mkdir(parents=True)
    (folder / "sources.list").write_text(apt.sources(image.suite))
    command = [
        "mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", "--skip=cleanup/apt/lists",
        f"--include={','.join(_packages(image))}", "--dpkgopt=force-unsafe-io",
        "--dpkgopt=path-exclude=/usr/share/doc/*", "--dpkgopt=path-exclude=/usr/share/man/*",
        "--dpkgopt=path-exclude=/usr/share/locale/*",
        # Skipping recommended packages is faster than on a server, and stricter: a role must list
        # each package that it needs.
        "--aptopt=APT::Install-Recommends false",
        *(f"--aptopt={line}" for line in apt.options()),
        f"--customize-hook=copy-out /var/lib/dpkg/status {quoted_state}",
        f"--customize-hook=sync-out /var/lib/apt/lists {quoted_state}/lists",
        "--customize-hook=chroot \"$1\" sh -c 'cd / && find . -xdev -type d'"
        f" >{quoted_state}/folders",
        *hooks,
    ]  # fmt: skip
    if image.is_el:
        packages = el.base_packages(folder, state)
        key = shlex.quote(str(el.key_file()))
        command += [
            f"--customize-hook={shlex.join([*packages.command])}",
            '--customize-hook=mkdir -p "$1/tmp/el-base" "$1/etc/pki/rpm-gpg"',
            f'--customize-hook=cp {shlex.quote(str(packages.folder))}/*.rpm "$1/tmp/el-base/"',
            f'--customize-hook=cp {key} "$1/etc/pki/rpm-gpg/RPM-GPG-KEY-baseos"',
            *_script_hooks("el-shape.sh", *image.arguments),
        ]
    command += [image.suite, str(folder / "root.tar"), str(folder / "sources.list")]
    _run_in_memory(folder, command)


def _script_hooks(name: str, *arguments: str) -> list[str]:
    """Return the mmdebstrap options that run one of the recipe scripts in the chroot."""
    return [
        f'--customize-hook=cp {shlex.quote(str(RECIPES / name))} "$1/tmp/{name}"',
        f'--customize-hook=chroot "$1" sh /tmp/{name} {shlex.join(arguments)}',
        f'--customize-hook=rm "$1/tmp/{name}"',
    ]


def _run_in_memory(folder: Path, command: Sequence[str]) -> None:
    """Run a command with TMPDIR on a tmpfs, because dpkg syncs to disk at every step."""
    work = folder / "work"
    work.mkdir()
    script = f'mount -t tmpfs -o size=4g tmpfs {shlex.quote(str(work))} && exec "$@"'
    result = subprocess.run(
        ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, "sh", *command],
        env=os.environ | {"TMPDIR": str(work)}, check=False, capture_output=True, text=True,
    )  # fmt: skip
    if result.returncode:
        raise SystemExit(f"an image could not be made:\n{result.stderr[-3000:]}")
