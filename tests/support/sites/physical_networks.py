"""Sites with InfiniBand, routes or two server halls."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import yaml

from b2ct.load import read_site
from b2ct.model import Site
from tests.support.sites.site_texts import BASE

HALL = {"purpose": "service", "ipv4": {"subnet": "10.21.0.0/24", "gateway": "10.21.0.1"}}
IB = {"purpose": "private", "infiniband": {}, "ipv4": {"subnet": "10.2.0.0/16"}}

TWO_HALLS = {
    "networks.hall2": HALL,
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
    "networks.ib": IB,
    "hardware.box.nics": ["eno1", "ens1f0", "ens1f1", "ib0"],
    "hardware.box.attach.ib": {"device": "ib0"},
    "nodes.node1.addresses.ib": "10.2.0.21",
}
ROUTES = "networks.service.ipv4.routes"


def text_of(changes: dict[str, Any], base: str = BASE) -> str:
    """Return a site with other values at dotted paths; None removes a key."""
    raw = yaml.safe_load(base)
    for path, value in json.loads(json.dumps(changes)).items():
        *above, key = path.split(".")
        place = raw
        for name in above:
            place = place.setdefault(name, {})
        place[key] = value
        if value is None:
            del place[key]
    return yaml.safe_dump(raw, sort_keys=False)


def loaded(folder: Path, changes: dict[str, Any], base: str = BASE) -> Site:
    (folder / "site.yml").write_text(text_of(changes, base))
    return read_site(folder / "site.yml").site


def route(to: str, via: str = "10.20.0.254") -> dict[str, str]:
    return {"to": to, "via": via}
