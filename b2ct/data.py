"""Find the data folders that belong to the package.

In a checkout they are in the repository's root. In a wheel they are below ``b2ct/_data``, and those
of the Ansible collection where Ansible finds them (see tools/build_hook.py).
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

from b2ct.errors import B2ctError

_PACKAGE_DIR = Path(__file__).resolve().parent
#: The folder of the checks that come with b2ct.
BUILTIN_CHECKS = Path(__file__).parent / "verify" / "checks"
#: The subdirectory of a site's directory that holds the admin's own checks.
SITE_CHECKS = "checks"


@cache
def data_folder(name: str) -> Path:
    """Return the folder ``name`` (``kickstart_templates``, ``inventories/example``)."""
    return _find_folder(name, _PACKAGE_DIR / "_data", _PACKAGE_DIR.parent)


@cache
def collection_folder(name: str) -> Path:
    """Return the folder ``name`` of the Ansible collection (``playbooks``, ``roles``)."""
    return _find_folder(
        name, _PACKAGE_DIR.parent / "ansible_collections/b2ct/cloud", _PACKAGE_DIR.parent
    )


def _find_folder(name: str, *roots: Path) -> Path:
    """Return ``root / name`` for the first root that has this folder; fail if none has."""
    for root in roots:
        folder = root / name
        if folder.is_dir():
            return folder
    raise B2ctError(
        f"this installation of b2ct is incomplete: the folder {name} is missing",
        "install b2ct again, see docs/guides/install-b2ct.md",
    )


def role_program(role: str, name: str) -> str:
    """Return the source of the script ``name`` in a role's ``files`` directory."""
    return (collection_folder("roles") / role / "files" / name).read_text("utf-8")
