"""The network files before and after a change."""

from __future__ import annotations

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.network_files import (
    NETWORKD,
    NETWORKMANAGER,
)

from b2ct.model import Family
from tests.support.network.role_files import rendered

BACKENDS = {Family.EL: NETWORKMANAGER, Family.DEBIAN: NETWORKD}
CARDS = {"52:54:00:20:01:11": "ens3"}


def texts(shape: str, family: Family, *without: str, **changes: str) -> dict[str, str]:
    """The files of a shape; ``old=new`` pairs replace pieces of text."""
    files = {path: text for path, (_mode, text) in rendered(shape, family).items()}
    for path in list(files):
        if any(name in path for name in without):
            del files[path]
        else:
            for old, new in changes.items():
                files[path] = files[path].replace(old, new)
    return files


both = pytest.mark.parametrize("family", [Family.EL, Family.DEBIAN])
