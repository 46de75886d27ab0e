"""The module ``b2ct.cloud.datastore_folder``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: datastore_folder
short_description: Links OpenNebula's datastore directory to a volume
version_added: "0.3.0"
description:
  - Makes O(path) a link to the directory C(datastores) on a volume that is mounted elsewhere.
  - Never moves or hides an image or a disk. If O(path) holds one, if it already is a link or
    a mount point, or if the volume is not mounted, the module changes nothing and warns.
extends_documentation_fragment:
  - b2ct.cloud.attributes
options:
  path:
    description: OpenNebula's C(DATASTORE_LOCATION).
    type: path
    required: true
  volume:
    description: Mount point of the volume.
    type: path
    required: true
"""

EXAMPLES = r"""
- name: Keep the datastores on their volume
  b2ct.cloud.datastore_folder:
    path: /var/lib/one/datastores
    volume: /mnt/datastore
"""

RETURN = r"""
target:
  description: The directory on the volume.
  type: str
  returned: success
"""

import os
from collections.abc import Iterator
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

#: The transfer drivers mark a datastore with this file, which stays when its last disk is gone.
MONITOR_FILE = ".monitor"


def walk_tree(folder: Path) -> Iterator[Path]:
    """Yield a folder and everything in it, parents first, without following symlinks."""
    yield folder
    if folder.is_dir() and not folder.is_symlink():
        for entry in sorted(folder.iterdir()):
            yield from walk_tree(entry)


def links_to_volume(path: Path, volume: Path) -> bool:
    """Return whether the datastore folder, or an entry in it, is a symlink to the volume."""
    folders = [path, *path.iterdir()] if path.is_dir() else []
    return any(
        folder.is_symlink() and folder.resolve().is_relative_to(volume.resolve())
        for folder in folders
    )


def why_not_linkable(path: Path, volume: Path) -> str:
    """Return why the folder cannot be replaced by a symlink to the volume; "" if it can.

    The volume must be mounted. The folder may hold only folders and ``.monitor`` files, so that no
    image or disk is hidden.
    """
    if not os.path.ismount(volume):
        return "nothing is mounted there"
    for entry in walk_tree(path) if os.path.lexists(path) else ():
        if os.path.ismount(entry):
            return f"{entry} is a mount point"
        if entry.is_symlink() or not (entry.is_dir() or entry.name == MONITOR_FILE):
            return f"a link would hide {entry}"
    return ""


def replace_with_symlink(path: Path, target: Path) -> None:
    """Recreate the empty folders at ``target``, and replace ``path`` by a symlink to it."""
    old_entries = list(walk_tree(path)) if path.exists() else []
    for old in old_entries:
        new = target / old.relative_to(path)
        old_stat = old.stat()
        if not os.path.lexists(new):
            if old.is_dir():
                new.mkdir()
            else:
                new.write_bytes(old.read_bytes())
            os.chown(new, old_stat.st_uid, old_stat.st_gid)
            new.chmod(old_stat.st_mode & 0o7777)
    target.mkdir(exist_ok=True)
    for old in reversed(old_entries):
        # Use rmdir, which fails if a driver has just put a disk there.
        if old.is_dir():
            old.rmdir()
        else:
            old.unlink()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)


def main() -> None:
    """Link OpenNebula's datastore folder to a volume, or warn if that is not safe."""
    spec = {name: {"type": "path", "required": True} for name in ("path", "volume")}
    module = AnsibleModule(argument_spec=spec, supports_check_mode=True)
    path = Path(module.params["path"])
    volume = Path(module.params["volume"])
    target = volume / "datastores"
    try:
        if links_to_volume(path, volume):
            module.exit_json(changed=False, target=str(target))
        if reason := why_not_linkable(path, volume):
            module.warn(
                f"OpenNebula does not use the volume at {volume}: {reason}"
                " (see docs/reference/opennebula.md, A volume that is mounted elsewhere)"
            )
        elif not module.check_mode:
            replace_with_symlink(path, target)
    except OSError as error:
        module.fail_json(msg=f"{path} cannot become a link to {target}: {error}")
    module.exit_json(changed=not reason, target=str(target))


if __name__ == "__main__":
    main()
