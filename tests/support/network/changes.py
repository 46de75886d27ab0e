"""The network files before and after a change."""

from __future__ import annotations

import pytest

from b2ct.model import Family
from b2ct.shared.network.files import NETWORKD, NETWORKMANAGER
from tests.support.network.role_files import files_of_layout

BACKENDS = {Family.EL: NETWORKMANAGER, Family.DEBIAN: NETWORKD}
NIC_BY_MAC = {"52:54:00:20:01:11": "ens3"}


def network_file_texts(
    shape: str, family: Family, *without: str, **replacements: str
) -> dict[str, str]:
    """Return node1's network files as ``{path: text}``, optionally altered.

    ``shape`` names a layout in ``NETWORK_LAYOUTS``. Paths that contain a string in ``without`` are
    left out, and each keyword argument ``old=new`` replaces text in all files.
    """
    files = {path: text for path, (_mode, text) in files_of_layout(shape, family).items()}
    for path in list(files):
        if any(name in path for name in without):
            del files[path]
        else:
            for old, new in replacements.items():
                files[path] = files[path].replace(old, new)
    return files


for_both_families = pytest.mark.parametrize("family", [Family.EL, Family.DEBIAN])
