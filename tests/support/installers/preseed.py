"""A Debian site, and the script of its preseed file."""

from __future__ import annotations

import copy
from pathlib import Path

import yaml

from b2ct.model import Site
from b2ct.render.environment import SCRIPT_MARK

ROOT = Path(__file__).parents[3]
_RAW = yaml.safe_load((ROOT / "inventories/example/site.yml").read_text())

HASH = "$6$c6gY9e2hVv0.ZzNf$" + "x" * 86


class OneHash:
    """The same hash for root and nobody else."""

    def hashed(self, account):
        return HASH if account == "root" else None


def debian_site(release, **changes):
    """The example site with every node on one release of Debian."""
    raw = copy.deepcopy(_RAW)
    raw["install"]["release"] = release.value
    for node in raw["nodes"].values():
        node.pop("release", None)
    for path, value in changes.items():
        *above, last = path.split("__")
        place = raw
        for key in above:
            place = place[key]
        place[last] = value
    return Site.model_validate(raw)


def script_of(text):
    """The script that a preseed carries, as the machine takes it out."""
    lines = [line for line in text.splitlines() if line.startswith(SCRIPT_MARK)]
    return "\n".join(line.removeprefix(SCRIPT_MARK) for line in lines) + "\n"
