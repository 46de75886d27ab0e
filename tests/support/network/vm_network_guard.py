"""The firewall rules that keep a VM network from reaching the site."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

from tests.support.network.vm_network import ROLE, Namespaces, render_template


def load_guest_firewall(
    namespaces: Namespaces, name: str, values: dict[str, Any], folder: Path
) -> None:
    """Load the ``base`` role's nftables rules for VM traffic into a namespace."""
    defaults = yaml.safe_load((ROLE.parent / "base/defaults/main.yml").read_text())
    rules = render_template("../../base/templates/etc/b2ct/guests.nft", defaults | values)
    (folder / "guests.nft").write_text(rules)
    namespaces.run(name, f"nft --file {folder}/guests.nft")
