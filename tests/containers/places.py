"""The folders of the test containers' recipes, images and sessions."""

from __future__ import annotations

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SCENARIOS = ROOT / "extensions" / "molecule"
RECIPES = ROOT / "tests" / "images"
#: Holds images, repositories and running sessions. Several checkouts may share one cache.
CACHE = Path(os.environ.get("B2CT_TEST_CACHE") or ROOT / "build" / "containers").resolve()
IMAGES = CACHE / "images"
SESSIONS = CACHE / "sessions"
EL_REPOSITORIES = CACHE / "el-repositories"
