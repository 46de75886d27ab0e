"""Make Ansible use the collection that b2ct was installed with, whatever other copies exist."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from tempfile import mkdtemp

from b2ct.data import collection_folder


@cache
def own_collection_path() -> str:
    """Return an entry for Ansible's search path that holds b2ct's collection and no other.

    The installation's own folder would not do: its other collections would then hide the user's.
    So the entry holds a link. Ansible removes it with its temporary folder when this process ends.
    """
    from ansible import constants

    search_path: str = mkdtemp(dir=constants.DEFAULT_LOCAL_TMP)
    namespace = Path(search_path, "ansible_collections", "b2ct")
    namespace.mkdir(parents=True)
    (namespace / "cloud").symlink_to(collection_folder("plugins").parent)
    return search_path


def collections_environment() -> dict[str, str]:
    """Return the environment in which Ansible searches b2ct's collection, then the user's paths."""
    from ansible import constants

    paths = [own_collection_path(), *constants.COLLECTIONS_PATHS]
    return {"ANSIBLE_COLLECTIONS_PATH": ":".join(paths)}
