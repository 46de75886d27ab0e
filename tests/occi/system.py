"""rOCCI-server's system for the long runs that deploy it."""

from __future__ import annotations

import os
import shutil

from b2ct.image.rocci import build_rocci, rocci_system
from b2ct.vendor.store import Store


def add_rocci() -> None:
    """Copy the system that B2CT_TEST_ROCCI names; without that variable, build one."""
    if built := os.environ.get("B2CT_TEST_ROCCI"):
        store = Store().root / "rocci"
        store.mkdir(exist_ok=True)
        shutil.copy2(built, store)
    elif rocci_system() is None:
        build_rocci()
