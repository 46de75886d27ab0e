"""Resolve the symbolic links of an ISO, for file systems without links."""

from __future__ import annotations

import posixpath

from iso_builder.volume import Volume, VolumeFile

_MAX_SYMLINKS = 40  # as many links as the kernel follows


def linked_files(volume: Volume) -> tuple[dict[str, VolumeFile], list[str]]:
    """Return the target file of each link by the link's path, and a list of problems.

    A link to a file can be replaced by a copy. Loops, links to folders and links that leave the ISO
    are problems.
    """
    file_by_link: dict[str, VolumeFile] = {}
    problems: list[str] = []
    for link, link_text in sorted(volume.symlinks.items()):
        target = _resolve_links(volume.symlinks, link)
        if target in volume.files:
            file_by_link[link] = volume.files[target]
        elif target is None:
            problems.append(f"{link}: a loop of symbolic links")
        elif target in volume.folders:
            problems.append(f"{link}: a symbolic link to the folder {target}")
        else:
            problems.append(f"{link}: a symbolic link to {link_text}, which is not on the ISO")
    return file_by_link, problems


def _resolve_links(links: dict[str, str], path: str) -> str | None:
    """Return ``path`` with every symbolic link resolved; None for a loop.

    An absolute link leaves the ISO, wherever that is mounted, so ``absolute: TARGET`` is returned,
    which matches no file.
    """
    for _ in range(_MAX_SYMLINKS):
        parts = path.strip("/").split("/")
        for depth in range(1, len(parts) + 1):
            prefix = "/" + "/".join(parts[:depth])
            if prefix in links:
                link_text = links[prefix]
                if link_text.startswith("/"):
                    return f"absolute: {link_text}"
                joined = posixpath.join(posixpath.dirname(prefix), link_text, *parts[depth:])
                path = "/" + posixpath.normpath(joined).lstrip("/")
                break
        else:
            return path
    return None
