"""The sites that simulation runs start with."""

from __future__ import annotations

import json
from dataclasses import dataclass
from functools import cache

import yaml

from tests.support.sites.site_texts import BASE

HYPERVISORS = ("node1", "node2", "node3")
#: The user of the opportunistic workers.
WORKER_USER = "belle"
OLD_LINE = "7.0"
NEW_LINE = "7.4"


@dataclass(frozen=True)
class SiteShape:
    """Which features a simulated site has, and its OpenNebula release line."""

    pair: bool
    cluster: bool
    shared: bool
    line: str
    services: bool = False

    @property
    def control(self):
        """The names of the control nodes."""
        return ("control1", "control2")[: 1 + self.pair]

    @property
    def has_bmcs(self):
        return self.pair or self.cluster

    def __str__(self):
        features = [
            feature
            for feature in ("pair", "cluster", "shared", "services")
            if getattr(self, feature)
        ]
        return f"OpenNebula {self.line}, with: {', '.join(features) or 'nothing more'}"


@cache
def site_text(shape):
    """Return the site.yml for a shape. node1 is the only node in the building hall-a."""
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
            "addresses": {"service": f"10.20.0.2{node_index}"},
            "macs": {
                nic: f"52:54:00:20:0{node_index}:0{nic_index}"
                for nic_index, nic in enumerate(("eno1", "ens1f0", "ens1f1"))
            },
        }
        for node_index, name in enumerate((*shape.control, *HYPERVISORS))
    }
    if shape.services:
        data["opennebula"]["images"] = {"worker": {"cloud_image": "worker"}}
        size = {"cpu": 1, "memory": "7680MiB", "disk": "10GiB"}
        workers = {
            "organisation": WORKER_USER,
            "image": "worker",
            "network": "private",
            "size": size,
        }
        data["workers"] = {WORKER_USER: workers | {"number": 9, "opportunistic": True}}
    hardware = data["hardware"]["box"]
    if shape.has_bmcs:
        hardware["fence"] = [{"agent": "fence_b2ctlab"}]
    if shape.cluster:
        data["cluster"] = {"name": "test"}
    if shape.pair:
        del hardware["volumes"]["images"]
        hardware["volumes"]["one"] = {"purpose": "drbd", "size": "100GiB"}
        volumes = {"one": {"mount": "/var/lib/one"}}
        data["ha"] = {"address": "control", "volumes": volumes, "services": ["opennebula"]}
    return yaml.safe_dump(json.loads(json.dumps(data)), sort_keys=False)
