"""The folder beside the datastores in which the web interface keeps uploads."""

UPLOAD_FOLDER = ".b2ct-uploads"


def is_upload_folder(entry: str) -> bool:
    """Return whether a ``SAFE_DIRS`` entry is an upload folder that b2ct-uploads added."""
    return entry.endswith(f"/{UPLOAD_FOLDER}/")
