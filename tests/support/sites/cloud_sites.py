"""Small sites with an ``opennebula`` section, and the results of `b2ct check` for them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import yaml
from click.testing import CliRunner

from b2ct.commands.check import command
from tests.support.sites.site_texts import BASE

#: A template with an image and a network; ``IMAGE`` defines that image, in the datastore
#: ``default``.
SMALL_TEMPLATE = "templates: {small: {attributes: {CPU: 1, MEMORY: 64, DISK: {IMAGE: os}, NIC: {NETWORK: private}}}}"  # noqa: E501
IMAGE = "images: {os: {size: 1GiB}}"
WORKERS = """
jobs: {organisation: belle, image: os, size: {cpu: 1, memory: 2GiB, disk: 9GiB}, number: 2,
       network: private, repositories: []}"""


def _deep_merge(old: Any, new: Any) -> Any:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: _deep_merge(old.get(key), value) for key, value in new.items()}
    return new


def write_site(folder: Path, *opennebula_parts: str, **sections: str) -> Path:
    """Write a site.yml with the hypervisors node1 and node2, and return its path.

    The YAML texts are merged into the ``opennebula`` section, or into the section that their
    keyword names.
    """
    site = yaml.safe_load(BASE)
    macs = {
        name: mac.replace(":01:", ":02:") for name, mac in site["nodes"]["node1"]["macs"].items()
    }
    site["nodes"]["node2"] = site["nodes"]["node1"] | {
        "serial": "SN0003",
        "macs": macs,
        "addresses": {"service": "10.20.0.22"},
    }
    site["opennebula"] = {"version": "7.4"}
    for name, text in [*(("opennebula", text) for text in opennebula_parts), *sections.items()]:
        site = _deep_merge(site, {name: yaml.safe_load(text)})
    file = folder / "site.yml"
    file.write_text(yaml.safe_dump(json.loads(json.dumps(site)), sort_keys=False))
    return file


def check_site(file: Path, *options: str) -> tuple[list[str], list[str]]:
    """Run `b2ct check`; return its problems, and its notes about objects and workers."""
    result = CliRunner().invoke(command, [str(file), "--json", *options], catch_exceptions=False)
    report = json.loads(result.stdout)
    problems, notes = (
        [f"{entry['message']}; {entry['hint']}" for entry in report[kind]]
        for kind in ("problems", "notes")
    )
    assert result.exit_code == (2 if problems else 0)
    return problems, [note for note in notes if note.startswith(("opennebula.", "workers."))]
