"""Build an image from a recipe, with mmdebstrap and Debian's signed packages."""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from pathlib import Path
from typing import ClassVar, Final, Protocol

from b2ct import __version__
from b2ct.downloads.checksums import sha256_of
from b2ct.errors import B2ctError
from b2ct.image.archive import AptArchive, read_archive
from b2ct.image.bootstrap import bootstrap, build_directory, require_free_space, require_programs
from b2ct.image.revocations import refuse_revoked
from b2ct.image.store import (
    Image,
    Kind,
    Manifest,
    add_to_store,
    locked_images,
    main_file,
    stored_images,
)
from b2ct.image.vulnerabilities import write_report
from b2ct.model import Release
from iso_builder.progress import Progress

#: Disk space in bytes for the unpacked system during the build.
_UNPACKED_BYTES: Final = 4 << 30


class AnyRecipe(Protocol):
    """What an image of any kind is made of, except for the versions of the packages.

    ``programs`` maps the programs that pack the image to their Debian packages. ``required_bytes``
    is the disk space that the image needs in the store.
    """

    kind: ClassVar[Kind]
    hooks: ClassVar[Path]
    programs: ClassVar[dict[str, str]]
    required_bytes: ClassVar[int]

    @property
    def release(self) -> Release:
        """The Debian release of the image."""

    def command(self, hooks: Path, facts_dir: Path) -> list[str]:
        """Return mmdebstrap's command.

        The command writes the folder ``b2ct`` into the output folder ``facts_dir``. ``b2ct`` holds
        ``packages``, the list of packages and versions, and any files to store beside the packed
        system.
        """

    def pack_command(self, image_dir: Path) -> list[str]:
        """Return the command that packs the system (a tar on stdin) into ``image_dir``.

        Either this command or mmdebstrap also writes the file ``unpacked``, which holds the size of
        the installed system.
        """

    def without_optional(self) -> AnyRecipe:
        """Return the recipe without its optional contents, which an image may lack."""

    def settings(self) -> dict[str, tuple[str, ...]]:
        """Return the settings that distinguish this recipe from others of its release."""


def recipe_digest(recipe: AnyRecipe, archive_state: bytes = b"") -> str:
    """Return a short hash of an image's inputs: command, hooks and apt archive state.

    Without ``archive_state`` (the ``InRelease`` files), the hash identifies the recipe regardless
    of package versions. Optional contents, which an image may lack, are then left out too.
    """
    hasher = hashlib.sha256(archive_state)
    if not archive_state:
        recipe = recipe.without_optional()
    for argument in recipe.command(Path("hooks"), Path("starters")):
        hasher.update(argument.encode() + b"\0")
    for path in sorted(recipe.hooks.glob("*.sh")):
        hasher.update(path.read_bytes() + b"\0")
    return hasher.hexdigest()[:16]


def find_stored_image(recipe: AnyRecipe, archive: AptArchive | None = None) -> Image | None:
    """Return the newest stored image of a recipe, or None if there is none.

    With ``archive``, accept only an image that was built from that state of the apt archive.
    """
    inputs_hash = archive and recipe_digest(recipe, archive.state)
    recipe_hash = recipe_digest(recipe)
    for image in stored_images():
        if image.manifest.recipe == recipe_hash and inputs_hash in (None, image.manifest.inputs):
            return image
    return None


def ensure_image(recipe: AnyRecipe, progress: Progress) -> Image:
    """Return the newest image of a recipe; build one if there is none."""
    return find_stored_image(recipe) or build_image(
        recipe, read_archive(recipe.release), progress, up_to_date=False
    )


def build_image(
    recipe: AnyRecipe, archive: AptArchive, progress: Progress, *, up_to_date: bool = True
) -> Image:
    """Return a recipe's stored image, or build one that replaces the recipe's older images.

    The same recipe and archive give the same bytes, except for worker images, whose file system
    records its creation time. With ``up_to_date``, a stored image is reused only if it was built
    from this state of the archive.

    :raises B2ctError: a program or disk space is missing, or a package cannot be installed.
    """
    with locked_images() as store_dir:
        stored_image = find_stored_image(recipe, archive if up_to_date else None)
        if stored_image is not None and is_usable(stored_image):
            return stored_image
        return _build_into_store(recipe, archive, store_dir, progress)


def is_usable(image: Image) -> bool:
    """Return whether an image still matches its checksums and is not revoked."""
    try:
        refuse_revoked(image)
        image.check()
    except B2ctError:
        return False
    return True


def _build_into_store(
    recipe: AnyRecipe, archive: AptArchive, store_dir: Path, progress: Progress
) -> Image:
    """Check the prerequisites, build the image in a temporary folder, and store it."""
    require_programs(recipe.programs)
    require_free_space(Path(tempfile.gettempdir()), _UNPACKED_BYTES, "TMPDIR")
    require_free_space(store_dir, recipe.required_bytes, "B2CT_BASE_DIR")
    with tempfile.TemporaryDirectory(prefix=".making-", dir=store_dir) as temporary:
        image_dir = Path(temporary) / "image"
        image_dir.mkdir()
        _bootstrap_recipe(recipe, archive, image_dir, progress)
        return add_to_store(image_dir, _make_manifest(recipe, archive, image_dir))


def _bootstrap_recipe(
    recipe: AnyRecipe, archive: AptArchive, image_dir: Path, progress: Progress
) -> None:
    """Build and pack the recipe's system into ``image_dir``, with a vulnerability report.

    mmdebstrap's hooks copy the package list, dpkg's status and other loose files out of the new
    system into ``facts_dir``.
    """
    with build_directory(recipe.hooks) as build_dir:
        facts_dir = build_dir / "facts"
        facts_dir.mkdir()
        mmdebstrap_argv = recipe.command(build_dir / "hooks", facts_dir)
        # Insert before the last three arguments (suite, output, package sources). This hook is not
        # part of the recipe, whose hash must cover only the contents of the image.
        mmdebstrap_argv.insert(-3, f'--customize-hook=copy-out /var/lib/dpkg/status "{facts_dir}"')
        pack_argv = recipe.pack_command(image_dir)
        bootstrap(
            recipe.release.title,
            mmdebstrap_argv,
            pack_argv,
            archive,
            build_dir=build_dir,
            progress=progress,
        )
        for path in (facts_dir / "b2ct").iterdir():
            shutil.copyfile(path, image_dir / path.name)
        write_report(facts_dir / "status", recipe.release, image_dir)


def _make_manifest(recipe: AnyRecipe, archive: AptArchive, image_dir: Path) -> Manifest:
    """Return the manifest of the newly built image in ``image_dir``.

    The build's files ``packages`` (names and versions) and ``unpacked`` (installed size) are read
    and then deleted, because only the manifest needs them.
    """
    package_lines = (image_dir / "packages").read_text("utf-8").splitlines()
    unpacked_bytes = int((image_dir / "unpacked").read_text("ascii"))
    for name in ("packages", "unpacked"):
        (image_dir / name).unlink()
    checksums = {path.name: sha256_of(path) for path in sorted(image_dir.iterdir())}
    return Manifest(
        release=recipe.release.id.value,
        recipe=recipe_digest(recipe),
        inputs=recipe_digest(recipe, archive.state),
        date=archive.date.strftime("%Y-%m-%dT%H:%M:%SZ"),
        size=(image_dir / main_file(checksums)).stat().st_size,
        unpacked=unpacked_bytes,
        files=checksums,
        packages=dict(line.split(" ", 1) for line in package_lines),
        b2ct=__version__,
        kind=recipe.kind,
        settings=recipe.settings(),
    )
