"""Keep the web interface's uploads on the volume of the datastores, and remove them afterwards.

link DATASTORES: create the folder, and point the web interface's tmpdir to it.
tidy DATASTORES: also remove the uploads that are done.

It prints what it changes. The exit code is 75 if oned does not answer.
"""

import argparse
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from ..client import AUTHENTICATION, Client, OneError, RefusedError
from ..locking import locked
from ..pools import read_pool
from ..upload_folder import TMPDIR_LINK, UPLOAD_FOLDER
from ..user_text import printable, text_of

#: The packages' tmpdir.
_FALLBACK_TMPDIR = Path("/var/tmp")  # noqa: S108
#: An older upload is abandoned: the browser requests the import as soon as the upload ends.
ABANDONED_AFTER_S = 3600
#: ``STATE`` of an image whose file is being read: INIT and the three LOCKED (include/Image.h).
_IMPORTING_STATES = ("0", "4", "9", "10")


def create_upload_folder(datastores: Path) -> Path:
    """Create the upload folder, and return its real path."""
    folder = datastores.resolve() / UPLOAD_FOLDER
    if len(str(folder).split()) > 1:
        raise OSError(f"{folder} has a space, which OpenNebula's drivers cannot handle")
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
        with locked(upload, wait=False):
            shutil.rmtree(upload)
    else:
        upload.unlink()


def _run(command: str, datastores: Path) -> "Iterator[str]":
    """Point the web interface's tmpdir to the upload folder, or to /var/tmp on failure.

    The command ``tidy`` also removes finished uploads, and yields a line for each.
    """
    try:
        folder = create_upload_folder(datastores)
    except OSError as error:
        print(f"uploads go to {_FALLBACK_TMPDIR}, and stay there: {error}", file=sys.stderr)
        point_tmpdir_to(_FALLBACK_TMPDIR)
        return
    point_tmpdir_to(folder)
    if command == "tidy":
        yield from remove_finished(Client(timeout=120), folder)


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
