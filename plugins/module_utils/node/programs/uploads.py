"""Keep the web interface's uploads on the volume of the datastores, and remove them afterwards.

link DATASTORES: create the folder, and point the web interface's tmpdir to it.
tidy DATASTORES: also let each datastore import from it, and remove the uploads that are done.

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
from ..pools import read_pool
from ..upload_folder import UPLOAD_FOLDER, is_upload_folder
from ..user_text import number_of, printable, text_of

#: The web interface's tmpdir. FireEdge does not start without one, and a volume may be unmounted.
LINK = Path("/run/b2ct-uploads/folder")
#: The packages' tmpdir, which is in the default SAFE_DIRS.
_FALLBACK = Path("/var/tmp")  # noqa: S108
#: A browser asks for the image as soon as its upload ends.
ABANDONED_S = 3600
#: ``STATE`` of an image whose file is being read: INIT and the three LOCKED (include/Image.h).
_IMPORTING = ("0", "4", "9", "10")
#: ``TYPE`` of the datastores of images and of files.
_TAKE_UPLOADS = ("0", "2")
_APPEND = 1


def make_folder(datastores: Path) -> Path:
    """Return the folder as the drivers see it when they compare it with ``SAFE_DIRS``."""
    folder = datastores.resolve() / UPLOAD_FOLDER
    if len(str(folder).split()) > 1:
        raise OSError(f"{folder} has a space, which separates the entries of SAFE_DIRS")
    # On shared storage, a hypervisor could have put a link there.
    if folder.is_symlink():
        raise OSError(f"{folder} is a link; remove it")
    folder.mkdir(mode=0o700, exist_ok=True)
    # A full volume keeps the uploads: they would fill the root volume, too.
    if not os.access(folder, os.W_OK):
        raise OSError(f"{folder} is not writable")
    return folder


def point_to(folder: Path) -> None:
    """Replace the link in one step."""
    new = LINK.with_name(f"new-{os.getpid()}")
    new.symlink_to(folder)
    new.replace(LINK)


def allow_imports(oned: Client, folder: Path) -> "Iterator[str]":
    """Add the folder to each ``SAFE_DIRS``, in place of a former one."""
    for store in oned.info("one.datastorepool.info"):
        present = text_of(store, "TEMPLATE/SAFE_DIRS").split()
        # The drivers compare only the beginning of a path.
        entry = f"{folder}/"
        if text_of(store, "TYPE") not in _TAKE_UPLOADS or entry in present:
            continue
        others = [path for path in present if not is_upload_folder(path)]
        escaped = " ".join([*others, entry]).replace('"', '\\"')
        oned.call("one.datastore.update", number_of(store, "ID"), f'SAFE_DIRS="{escaped}"', _APPEND)
        yield f"datastore {number_of(store, 'ID')} accepts uploads"


def remove_finished(oned: Client, folder: Path) -> "Iterator[str]":
    """Remove each upload that has been imported or abandoned."""
    # Relative paths keep to this folder, even if it is replaced by a link now.
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    os.fchdir(descriptor)
    os.close(descriptor)
    uploads = list(Path().iterdir())
    if not uploads:
        return
    needed: set[str] = set()  # novermin
    imported: set[str] = set()  # novermin
    for image in read_pool(oned.info, "one.imagepool.info", lambda *_: None):
        source = PurePosixPath(text_of(image, "PATH"))
        if str(source.parent) == str(LINK):
            (needed if text_of(image, "STATE") in _IMPORTING else imported).add(source.name)
    for upload in uploads:
        try:
            is_abandoned = time.time() - upload.lstat().st_mtime > ABANDONED_S
            if upload.name not in needed and (is_abandoned or upload.name in imported):
                _remove(upload)
                yield f"removed {printable(upload.name, 100)}"
        except FileNotFoundError:
            continue
        except OSError as error:
            yield f"cannot remove {printable(upload.name, 100)}: {error.strerror}"


def _remove(upload: Path) -> None:
    # Sunstone of 6.10 collects the pieces of an upload in a folder.
    if upload.is_dir() and not upload.is_symlink():
        shutil.rmtree(upload)
    else:
        upload.unlink()


def _run(command: str, datastores: Path) -> "Iterator[str]":
    try:
        folder = make_folder(datastores)
    except OSError as error:
        print(f"uploads go to {_FALLBACK}, and stay there: {error}", file=sys.stderr)
        point_to(_FALLBACK)
        return
    point_to(folder)
    if command == "tidy":
        oned = Client(timeout=120)
        yield from remove_finished(oned, folder)
        yield from allow_imports(oned, folder)


def main() -> int:
    """Run the program, and return the exit code."""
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
        is_fault = isinstance(error, RefusedError) and error.code != AUTHENTICATION
        return 1 if is_fault else os.EX_TEMPFAIL
    return 0
