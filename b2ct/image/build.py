"""Build an image: mmdebstrap installs Debian's signed packages, and its recipe says the rest."""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from pathlib import Path
from typing import ClassVar, Final, Protocol

from b2ct import __version__
from b2ct.errors import B2ctError
from b2ct.image.archive import Archive, read_archive
from b2ct.image.bootstrap import bootstrap, demand_programs, demand_room, workplace
from b2ct.image.revocations import refuse_revoked
from b2ct.image.store import (
    Image,
    Kind,
    Manifest,
    images,
    locked_images,
    main_file,
    store,
)
from b2ct.image.vulnerabilities import write_report
from b2ct.model import Release
from b2ct.vendor.checksums import sha256_of
from iso_builder.progress import Progress

#: Disk space in bytes for the unpacked system during the build.
_UNPACKED_ROOM: Final = 4 << 30


class AnyRecipe(Protocol):
    """What an image of any kind is made of, except for the versions of the packages.

    ``programs`` are those that pack it, with the packages that bring them, and ``room`` is the disk
    space in bytes that it needs in the store.
    """

    kind: ClassVar[Kind]
    hooks: ClassVar[Path]
    programs: ClassVar[dict[str, str]]
    room: ClassVar[int]

    @property
    def release(self) -> Release:
        """The release of Debian."""

    def command(self, hooks: Path, facts: Path) -> list[str]:
        """Return mmdebstrap's command.

        It writes into ``facts`` the folder ``b2ct`` with ``packages``, which lists them with their
        versions, and with further files of the image.
        """

    def packing(self, made: Path) -> list[str]:
        """Return the command that reads the system as a tar archive, and packs it into ``made``.

        This one or mmdebstrap's also writes ``unpacked``, the size of the installed system.
        """

    def core(self) -> AnyRecipe:
        """Return the recipe without what an image may lack."""

    def settings(self) -> dict[str, tuple[str, ...]]:
        """Return by name what distinguishes the recipe from others for the same release."""


def digest(recipe: AnyRecipe, archive: bytes = b"") -> str:
    """Return a short hash of all inputs of an image: the command, its hooks, Debian's lists.

    Without an archive, what an image may lack does not count.
    """
    hashed = hashlib.sha256(archive)
    if not archive:
        recipe = recipe.core()
    for word in recipe.command(Path("hooks"), Path("starters")):
        hashed.update(word.encode() + b"\0")
    for path in sorted(recipe.hooks.glob("*.sh")):
        hashed.update(path.read_bytes() + b"\0")
    return hashed.hexdigest()[:16]


def existing(recipe: AnyRecipe, archive: Archive | None = None) -> Image | None:
    """Return the newest image of a recipe; with an archive, only one made from that state of it."""
    inputs = archive and digest(recipe, archive.state)
    wanted = digest(recipe)
    for image in images():
        if image.manifest.recipe == wanted and inputs in (None, image.manifest.inputs):
            return image
    return None


def ensure(recipe: AnyRecipe, progress: Progress) -> Image:
    """Return the newest image of a recipe; build one if there is none."""
    return existing(recipe) or build(
        recipe, read_archive(recipe.release), progress, up_to_date=False
    )


def build(
    recipe: AnyRecipe, archive: Archive, progress: Progress, *, up_to_date: bool = True
) -> Image:
    """Build an image in the store, unless it is there; it replaces older ones of the same recipe.

    The same recipe and archive give the same bytes, except for workers: their file system has the
    time at which it was made.

    :param up_to_date: accept only an image from this state of the archive.
    :raises B2ctError: a program or disk space is missing, or a package cannot be installed.
    """
    with locked_images() as folder:
        found = existing(recipe, archive if up_to_date else None)
        if found is not None and is_sound(found):
            return found
        return _build(recipe, archive, folder, progress)


def is_sound(image: Image) -> bool:
    """Return whether an image is as it was built, and not revoked."""
    try:
        refuse_revoked(image)
        image.check()
    except B2ctError:
        return False
    return True


def _build(recipe: AnyRecipe, archive: Archive, folder: Path, progress: Progress) -> Image:
    demand_programs(recipe.programs)
    demand_room(Path(tempfile.gettempdir()), _UNPACKED_ROOM, "TMPDIR")
    demand_room(folder, recipe.room, "B2CT_BASE_DIR")
    with tempfile.TemporaryDirectory(prefix=".making-", dir=folder) as temporary:
        made = Path(temporary) / "image"
        made.mkdir()
        _bootstrap(recipe, archive, made, progress)
        return store(made, _describe(recipe, archive, made))


def _bootstrap(recipe: AnyRecipe, archive: Archive, made: Path, progress: Progress) -> None:
    with workplace(recipe.hooks) as place:
        facts = place / "facts"
        facts.mkdir()
        making = recipe.command(place / "hooks", facts)
        # The last three arguments are the suite, the output and the package sources. The recipe has
        # no such hook, because its hash stands for the contents of the image only.
        making.insert(-3, f'--customize-hook=copy-out /var/lib/dpkg/status "{facts}"')
        packing = recipe.packing(made)
        bootstrap(recipe.release.title, making, packing, archive, place=place, progress=progress)
        for path in (facts / "b2ct").iterdir():
            shutil.copyfile(path, made / path.name)
        write_report(facts / "status", recipe.release, made)


def _describe(recipe: AnyRecipe, archive: Archive, made: Path) -> Manifest:
    """Return the manifest, and remove the files of facts that only it needs."""
    listed = (made / "packages").read_text("utf-8").splitlines()
    unpacked = int((made / "unpacked").read_text("ascii"))
    for name in ("packages", "unpacked"):
        (made / name).unlink()
    files = {path.name: sha256_of(path) for path in sorted(made.iterdir())}
    return Manifest(
        release=recipe.release.id.value,
        recipe=digest(recipe),
        inputs=digest(recipe, archive.state),
        date=archive.date.strftime("%Y-%m-%dT%H:%M:%SZ"),
        size=(made / main_file(files)).stat().st_size,
        unpacked=unpacked,
        files=files,
        packages=dict(line.split(" ", 1) for line in listed),
        b2ct=__version__,
        kind=recipe.kind,
        settings=recipe.settings(),
    )
