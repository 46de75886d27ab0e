"""Check that the Python package b2ct is installed, and has the version of this collection."""

from __future__ import annotations

import json
from functools import cache
from importlib import import_module
from pathlib import Path

from ansible.errors import AnsibleError
from ansible.module_utils.common.yaml import yaml_load

_COLLECTION_FOLDER = Path(__file__).resolve().parents[2]


def _collection_version() -> str:
    """Return this collection's version. Galaxy's archives have it in another file than b2ct's."""
    manifest = _COLLECTION_FOLDER / "MANIFEST.json"
    if manifest.exists():
        return str(json.loads(manifest.read_bytes())["collection_info"]["version"])
    return str(yaml_load((_COLLECTION_FOLDER / "galaxy.yml").read_bytes())["version"])


def _refuse_other_version(package_version: str) -> None:
    """Raise an error unless the versions are equal; Galaxy writes 1.0.0.dev0 as 1.0.0-dev0."""
    version = _collection_version()
    if package_version not in (version.replace("-", "."), version.replace("-", "")):
        raise AnsibleError(
            f"the collection b2ct.cloud in {_COLLECTION_FOLDER} has version {version}, but the"
            f" Python package b2ct has version {package_version}; remove that folder to use the"
            " collection that comes with b2ct, or install the same version of both"
        )


@cache
def require_b2ct(plugin: str) -> None:
    """Raise an error unless ``plugin`` can use ``b2ct.plugin_api``."""
    try:
        _refuse_other_version(import_module("b2ct").__version__)
        import_module("b2ct.plugin_api")
    except ImportError as error:
        raise AnsibleError(
            f"{plugin} needs the Python package b2ct ({error});"
            " use the Ansible that comes with b2ct, see docs/guides/install-b2ct.md"
        ) from None
