"""The rules that close the site to a network of VMs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

from tests.support.network.vm_network import ROLE, Namespaces, rendered


def guard(site: Namespaces, name: str, values: dict[str, Any], folder: Path) -> None:
    """Load the rules of the role ``base`` for virtual machines."""
    defaults = yaml.safe_load((ROLE.parent / "base/defaults/main.yml").read_text())
    rules = rendered("../../base/templates/etc/b2ct/guests.nft", defaults | values)
    (folder / "guests.nft").write_text(rules)
    site.run(name, f"nft --file {folder}/guests.nft")
