"""A Debian site, and the script of its preseed file."""

from __future__ import annotations

import copy
from pathlib import Path

import yaml

from b2ct.model import Site
from b2ct.render.environment import SCRIPT_MARK

ROOT = Path(__file__).parents[3]
_EXAMPLE_DATA = yaml.safe_load((ROOT / "inventories/example/site.yml").read_text())

HASH = "$6$c6gY9e2hVv0.ZzNf$" + "x" * 86


class RootOnlyHashes:
    """Fake password hashes: a fixed hash for root, and none for other accounts."""

    def hashed(self, account):
        return HASH if account == "root" else None


def debian_site(release, **changes):
    """Return the example site with every node on the given Debian release.

    ``changes`` override settings; ``__`` separates the keys, as in ``install__ask_timeout=60``.
    """
    site_data = copy.deepcopy(_EXAMPLE_DATA)
    site_data["install"]["release"] = release.value
    for node in site_data["nodes"].values():
        node.pop("release", None)
    for path, value in changes.items():
        *parent_keys, last_key = path.split("__")
        section = site_data
        for key in parent_keys:
            section = section[key]
        section[last_key] = value
    return Site.model_validate(site_data)


def embedded_script(preseed_text):
    """Extract the script that a preseed file embeds, as the installer does."""
    lines = [line for line in preseed_text.splitlines() if line.startswith(SCRIPT_MARK)]
    return "\n".join(line.removeprefix(SCRIPT_MARK) for line in lines) + "\n"
