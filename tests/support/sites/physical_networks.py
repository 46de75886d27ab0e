"""Sites with InfiniBand, routes or two server halls."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import yaml

from b2ct.load import read_site
from b2ct.model import Site
from tests.support.sites.site_texts import BASE

SECOND_HALL_NETWORK = {
    "purpose": "service",
    "ipv4": {"subnet": "10.21.0.0/24", "gateway": "10.21.0.1"},
}
INFINIBAND_NETWORK = {"purpose": "private", "infiniband": {}, "ipv4": {"subnet": "10.2.0.0/16"}}

TWO_HALLS = {
    "networks.hall2": SECOND_HALL_NETWORK,
    "nodes.node2": {
        "roles": ["hypervisor"],
        "hardware": "box",
        "serial": "SN0003",
        "nics": ["eno1", "ens1f0", "ens1f1"],
        "attach": {"hall2": {"device": "eno1"}},
        "addresses": {"hall2": "10.21.0.21"},
    },
}

INFINIBAND = {
    "networks.ib": INFINIBAND_NETWORK,
    "hardware.box.nics": ["eno1", "ens1f0", "ens1f1", "ib0"],
    "hardware.box.attach.ib": {"device": "ib0"},
    "nodes.node1.addresses.ib": "10.2.0.21",
}
ROUTES_PATH = "networks.service.ipv4.routes"


def site_text_with(changes: dict[str, Any], base: str = BASE) -> str:
    """Return site.yml with values set at dotted paths; None removes the setting."""
    site_data = yaml.safe_load(base)
    for path, value in json.loads(json.dumps(changes)).items():
        *parent_keys, key = path.split(".")
        section = site_data
        for name in parent_keys:
            section = section.setdefault(name, {})
        section[key] = value
        if value is None:
            del section[key]
    return yaml.safe_dump(site_data, sort_keys=False)


def load_with(folder: Path, changes: dict[str, Any], base: str = BASE) -> Site:
    """Write site.yml with these changes (see :func:`site_text_with`), and load it."""
    (folder / "site.yml").write_text(site_text_with(changes, base))
    return read_site(folder / "site.yml").site


def route(to: str, via: str = "10.20.0.254") -> dict[str, str]:
    return {"to": to, "via": via}
