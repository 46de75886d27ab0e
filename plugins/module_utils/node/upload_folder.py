"""The folder beside the datastores in which the web interface keeps uploads."""

UPLOAD_FOLDER = ".b2ct-uploads"


def is_upload_folder(entry: str) -> bool:
    """Return whether b2ct-uploads has written an entry of ``SAFE_DIRS``."""
    return entry.endswith(f"/{UPLOAD_FOLDER}/")
