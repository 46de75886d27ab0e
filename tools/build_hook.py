"""Add the collection, packaged data and manual pages to wheels, but not to editable installs.

An editable installation finds both in the checkout (tools/link-collection). Files copied
beside it would be stale at the next edit, and pip would later remove them through the link,
that is, from the checkout.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

#: In the repository -> in the wheel. Ansible looks for ansible_collections/ on sys.path, so
#: that `b2ct.cloud.*` resolves from any working directory without configuration.
WHEEL_PATHS = {
    "build/collection": "ansible_collections/b2ct/cloud",
    "kickstart_templates": "b2ct/_data/kickstart_templates",
    "inventories/example": "b2ct/_data/inventories/example",
}


class CarryData(BuildHookInterface):  # type: ignore[type-arg]  # its parameters differ between releases
    """The hatchling build hook that adds b2ct's data files to a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add the data to a real wheel; ``version`` is ``standard`` or ``editable``."""
        if version == "standard":
            build_data["force_include"].update(WHEEL_PATHS)
            tools = Path(self.root, "tools")
            build = Path(self.root, "build")
            for program, folder in (("collection_files", "collection"), ("man_pages", "man")):
                argv = [sys.executable, str(tools / f"{program}.py"), str(build / folder)]
                subprocess.run(argv, check=True)
            for page in sorted(Path(build, "man").glob("*.1")):
                build_data["shared_data"][str(page)] = f"share/man/man1/{page.name}"
            # Messages and --help refer to these pages.
            for page in sorted(Path(self.root, "docs").rglob("*.md")):
                name = page.relative_to(self.root)
                build_data["shared_data"][str(page)] = f"share/doc/b2ct/{name}"
