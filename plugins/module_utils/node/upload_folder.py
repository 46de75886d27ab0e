"""The folder beside the datastores in which the web interface keeps uploads."""

import re
from contextlib import suppress
from pathlib import Path

UPLOAD_FOLDER = ".b2ct-uploads"
#: The web interface's tmpdir. FireEdge does not start without one, and a volume may be unmounted.
TMPDIR_LINK = Path("/run/b2ct-uploads/folder")
_FIREEDGE_SETTINGS = Path("/etc/one/fireedge/sunstone/sunstone-server.conf")
#: FireEdge's library multer names an upload with 16 random bytes, which only the uploader learns.
UPLOAD_NAME = re.compile("[0-9a-f]{32}")


def web_tmpdir() -> Path:
    """Return the folder in which FireEdge stores uploads; an admin may have chosen another."""
    with suppress(FileNotFoundError):
        settings = _FIREEDGE_SETTINGS.read_text(encoding="utf-8")
        match = re.search(r"""(?m)^tmpdir:[ \t]*['"]?(/[^\s'"]+)""", settings)
        if match:
            return Path(match.group(1))
    return TMPDIR_LINK


def is_upload(path: str) -> bool:
    """Return whether a path is one that FireEdge gives to an upload."""
    folder, _, name = path.rpartition("/")
    return bool(UPLOAD_NAME.fullmatch(name)) and folder == str(web_tmpdir())
