"""The texts of the CI workflows."""

from __future__ import annotations

import re
from pathlib import Path

from tests.support.pages import section

ROOT = Path(__file__).resolve().parents[3]
TEXTS = {file.name: file.read_text() for file in sorted(ROOT.glob(".github/workflows/*"))}
HOW_TO = section("guides/test-with-molecule.md", "Test your own roles")
(TEXTS["how-to"],) = re.findall(r"```yaml\n(# \.github/.*?)```", HOW_TO, re.S)
