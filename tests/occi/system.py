"""Provide rOCCI-server's root file system for the long test runs that deploy it."""

from __future__ import annotations

import os
import shutil

from b2ct.downloads.store import Store
from b2ct.image.rocci import build_rocci, rocci_system


def add_rocci() -> None:
    """Copy the root file system in B2CT_TEST_ROCCI to the store; build one if that is unset."""
    if prebuilt := os.environ.get("B2CT_TEST_ROCCI"):
        store = Store().root / "rocci"
        store.mkdir(exist_ok=True)
        shutil.copy2(prebuilt, store)
    elif rocci_system() is None:
        build_rocci()
