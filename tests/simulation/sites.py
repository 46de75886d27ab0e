"""The sites that lives begin with."""

from __future__ import annotations

import json
from dataclasses import dataclass
from functools import cache

import yaml

from tests.support.sites.site_texts import BASE

HYPERVISORS = ("node1", "node2", "node3")
#: The user of the opportunistic workers.
WORKERS = "belle"
OLD = "7.0"
NEW = "7.4"


@dataclass(frozen=True)
class Shape:
    pair: bool
    cluster: bool
    shared: bool
    line: str
    services: bool = False

    @property
    def control(self):
        return ("control1", "control2")[: 1 + self.pair]

    @property
    def has_boards(self):
        return self.pair or self.cluster

    def __str__(self):
        has = [word for word in ("pair", "cluster", "shared", "services") if getattr(self, word)]
        return f"OpenNebula {self.line}, with: {', '.join(has) or 'nothing more'}"


@cache
def site_text(shape):
    """Return its site.yml. node1 is alone in the building hall-a."""
    data = yaml.safe_load(BASE)
    data["install"]["release"] = "debian-12"
    data["opennebula"] = {"version": shape.line, "database": "sqlite"}
    keep = {"last": 2, "daily": 1, "weekly": 0, "monthly": 0}
    data["backup"] = {"repository": "sftp:backup.invalid:/", "images": False, "keep": keep}
    data["nodes"] = {
        name: data["nodes"]["control1" if name in shape.control else "node1"]
        | {
            "serial": name,
            "building": "hall-a" if name == "node1" else "hall-b",
            "addresses": {"service": f"10.20.0.2{number}"},
            "macs": {
                card: f"52:54:00:20:0{number}:0{place}"
                for place, card in enumerate(("eno1", "ens1f0", "ens1f1"))
            },
        }
        for number, name in enumerate((*shape.control, *HYPERVISORS))
    }
    if shape.services:
        data["opennebula"]["images"] = {"worker": {"cloud_image": "worker"}}
        size = {"cpu": 1, "memory": "7680MiB", "disk": "10GiB"}
        workers = {"organisation": WORKERS, "image": "worker", "network": "private", "size": size}
        data["workers"] = {WORKERS: workers | {"number": 9, "opportunistic": True}}
    box = data["hardware"]["box"]
    if shape.has_boards:
        box["fence"] = [{"agent": "fence_b2ctlab"}]
    if shape.cluster:
        data["cluster"] = {"name": "test"}
    if shape.pair:
        del box["volumes"]["images"]
        box["volumes"]["one"] = {"purpose": "drbd", "size": "100GiB"}
        volumes = {"one": {"mount": "/var/lib/one"}}
        data["ha"] = {"address": "control", "volumes": volumes, "services": ["opennebula"]}
    return yaml.safe_dump(json.loads(json.dumps(data)), sort_keys=False)
