"""Keep the web interface's uploads on the volume of the datastores, and remove them afterwards.

link DATASTORES: create the folder, and point the web interface's tmpdir to it.
tidy DATASTORES: also let each datastore import from it, and remove the uploads that are done.

It prints what it changes. The exit code is 75 if oned does not answer.
"""

import argparse
import fcntl
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from ..client import AUTHENTICATION, Client, OneError, RefusedError
from ..pools import read_pool
from ..upload_folder import TMPDIR_LINK, UPLOAD_FOLDER, is_upload_folder
from ..user_text import number_of, printable, text_of

#: The packages' tmpdir, which is in the default SAFE_DIRS.
_FALLBACK_TMPDIR = Path("/var/tmp")  # noqa: S108
#: An older upload is abandoned: the browser requests the import as soon as the upload ends.
ABANDONED_AFTER_S = 3600
#: ``STATE`` of an image whose file is being read: INIT and the three LOCKED (include/Image.h).
_IMPORTING_STATES = ("0", "4", "9", "10")
#: ``TYPE`` of the datastores of images and of files.
_UPLOAD_DATASTORE_TYPES = ("0", "2")
_APPEND = 1


def create_upload_folder(datastores: Path) -> Path:
    """Create the upload folder, and return the real path that ``SAFE_DIRS`` must list."""
    folder = datastores.resolve() / UPLOAD_FOLDER
    if len(str(folder).split()) > 1:
        raise OSError(f"{folder} has a space, which separates the entries of SAFE_DIRS")
    # On shared storage, a hypervisor could have put a link there.
    if folder.is_symlink():
        raise OSError(f"{folder} is a link; remove it")
    folder.mkdir(mode=0o700, exist_ok=True)
    # Check only permissions. Uploads stay here if the volume is full, or they would fill the root
    # volume.
    if not os.access(folder, os.W_OK):
        raise OSError(f"{folder} is not writable")
    return folder


def point_tmpdir_to(folder: Path) -> None:
    """Atomically point the web interface's tmpdir symlink to a folder."""
    new_link = TMPDIR_LINK.with_name(f"new-{os.getpid()}")
    new_link.symlink_to(folder)
    new_link.replace(TMPDIR_LINK)


def allow_imports(oned: Client, folder: Path) -> "Iterator[str]":
    """Put the upload folder into the ``SAFE_DIRS`` of each image and file datastore.

    It replaces any former upload folder there. Yield a line for each changed datastore.
    """
    for datastore in oned.info("one.datastorepool.info"):
        safe_dirs = text_of(datastore, "TEMPLATE/SAFE_DIRS").split()
        # The trailing slash matters: the drivers compare only path prefixes.
        entry = f"{folder}/"
        if text_of(datastore, "TYPE") not in _UPLOAD_DATASTORE_TYPES or entry in safe_dirs:
            continue
        other_dirs = [path for path in safe_dirs if not is_upload_folder(path)]
        escaped = " ".join([*other_dirs, entry]).replace('"', '\\"')
        oned.call(
            "one.datastore.update", number_of(datastore, "ID"), f'SAFE_DIRS="{escaped}"', _APPEND
        )
        yield f"datastore {number_of(datastore, 'ID')} accepts uploads"


def remove_finished(oned: Client, folder: Path) -> "Iterator[str]":
    """Remove each upload that was imported or abandoned; yield a line per upload."""
    # Work with relative paths, so that replacing the folder with a symlink has no effect.
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    os.fchdir(descriptor)
    os.close(descriptor)
    uploads = list(Path().iterdir())
    if not uploads:
        return
    importing: set[str] = set()  # novermin
    imported: set[str] = set()  # novermin
    for image in read_pool(oned.info, "one.imagepool.info", lambda *_: None):
        source = PurePosixPath(text_of(image, "PATH"))
        if str(source.parent) == str(TMPDIR_LINK):
            (importing if text_of(image, "STATE") in _IMPORTING_STATES else imported).add(
                source.name
            )
    for upload in uploads:
        try:
            is_abandoned = time.time() - upload.lstat().st_mtime > ABANDONED_AFTER_S
            if upload.name not in importing and (is_abandoned or upload.name in imported):
                _remove(upload)
                yield f"removed {printable(upload.name, 100)}"
        except (FileNotFoundError, BlockingIOError):
            continue
        except OSError as error:
            yield f"cannot remove {printable(upload.name, 100)}: {error.strerror}"


def _remove(upload: Path) -> None:
    """Remove a file or folder. A running import has locked its folder: BlockingIOError."""
    if upload.is_dir() and not upload.is_symlink():
        descriptor = os.open(upload, os.O_RDONLY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(upload)
        finally:
            os.close(descriptor)
    else:
        upload.unlink()


def _run(command: str, datastores: Path) -> "Iterator[str]":
    """Point the web interface's tmpdir to the upload folder, or to /var/tmp on failure.

    The command ``tidy`` also removes finished uploads and updates ``SAFE_DIRS``, and yields a line
    for each change.
    """
    try:
        folder = create_upload_folder(datastores)
    except OSError as error:
        print(f"uploads go to {_FALLBACK_TMPDIR}, and stay there: {error}", file=sys.stderr)
        point_tmpdir_to(_FALLBACK_TMPDIR)
        return
    point_tmpdir_to(folder)
    if command == "tidy":
        oned = Client(timeout=120)
        yield from remove_finished(oned, folder)
        yield from allow_imports(oned, folder)


def main() -> int:
    """Manage the web uploads. Return 0, 1 on an error, or EX_TEMPFAIL if oned is unavailable."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False
    )
    parser.add_argument("command", choices=["link", "tidy"])
    parser.add_argument("datastores", type=Path)
    options = parser.parse_args()
    try:
        for line in _run(options.command, options.datastores):
            print(line)
    except OSError as error:
        print(error, file=sys.stderr)
        return 1
    except OneError as error:
        print(error, file=sys.stderr)
        # oned refuses each login while its database is down.
        is_permanent = isinstance(error, RefusedError) and error.code != AUTHENTICATION
        return 1 if is_permanent else os.EX_TEMPFAIL
    return 0
