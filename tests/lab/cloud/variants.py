"""The sites that run in the lab. Each is inventories/reference with some changes."""

from __future__ import annotations

import base64
import copy
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from b2ct.lab.running import HOST
from tests.containers.places import ROOT
from tests.containers.session import admin_public_key
from tests.lab.cloud import bonded_site

REFERENCE = ROOT / "inventories/reference"
#: The tests' own address on the service network.
GATEWAY = "10.20.0.1"
HOSTS = ("node1", "node2")
USER = "grace"
WWID = "350000b2c70000001"
#: The name of the image, and of the template, that `b2ct new` writes.
TEMPLATE = "debian-13"
SiteData = dict[str, Any]


@dataclass(frozen=True)
class Variant:
    """A site, and the stages that run on it: the tests of stages.py, without ``test_``."""

    change: Callable[[SiteData], None]
    stages: tuple[str, ...]
    #: Whether there is a single front-end, in a container. It is much faster than a guest.
    native_front_end: bool = True
    #: The datastore for images on the SAN.
    images: str = "default"

    def site(self) -> SiteData:
        site: SiteData = yaml.safe_load((REFERENCE / "site.yml").read_text())
        _fit_into_lab(site, self.images)
        if self.native_front_end:
            _use_one_front_end(site)
        self.change(site)
        return site

    def lab_settings(self) -> dict[str, Any]:
        # With two emulated processors of QEMU 7.2, Debian 13's kernel can die in "Oops: int3".
        luns = {"disk1": {"size": "4GiB", "nodes": list(HOSTS)}} if "san" in self.site() else {}
        memory = 2560 if "rocci" in self.site() else 1536
        return {"memory": memory, "cpus": 1, "self_test": 15, "luns": luns}


def _fit_into_lab(site: SiteData, images: str) -> None:
    """Use QEMU's disks and name server, small volumes, long timeouts and a small guest."""
    site["site"] |= {"dns": {"servers": ["10.0.2.3"]}, "time_servers": [HOST]}
    site["san"]["luns"]["disk1"]["wwid"] = WWID
    site["san"]["filesystem"] = {"journal_size": "32MiB"}
    site["cluster"]["token"] = 30000
    site["ha"]["deadtime"] = 60
    site["squid"] |= {"size": "1GiB", "destinations": [GATEWAY]}
    # Besides DRBD's volumes, a guest has only a root file system.
    site["hardware"]["server"]["volumes"] = {"root": {"size": "20GiB", "mount": "/"}}
    for name in ("control1", "control2"):
        site["nodes"][name]["volumes"] = {
            "database": {"purpose": "drbd", "size": "768MiB"},
            "images": {"purpose": "drbd", "size": "512MiB"},
        }
    cloud = site["opennebula"]
    # rOCCI's smallest size has a whole CPU and 2 GiB, of which the guest uses little.
    overcommitted = {"attributes": {"RESERVED_CPU": -200, "RESERVED_MEM": -(2 << 20)}}
    cloud["hosts"] = {name: copy.deepcopy(overcommitted) for name in HOSTS}
    key = {"SSH_PUBLIC_KEY": admin_public_key()}
    cloud["users"]["oneadmin"]["attributes"] = key
    cloud["users"][USER] = {"attributes": key}
    shared = {"group": "users", "mode": "640"}
    cloud["images"][TEMPLATE] |= shared | {"datastore": images, "attributes": {"DEV_PREFIX": "vd"}}
    cloud["templates"][TEMPLATE] |= shared
    beacon = Path(__file__).with_name("beacon.sh").read_bytes()
    cloud["templates"][TEMPLATE]["attributes"] = {
        "CPU": 0.2,
        "MEMORY": 192,
        # The 16 PCIe ports of the default q35 take long to emulate.
        "OS": {"MACHINE": "pc"},
        "DISK": [{"IMAGE": TEMPLATE, "IMAGE_UNAME": "oneadmin"}],
        "NIC": [{"NETWORK": "service", "NETWORK_UNAME": "oneadmin"}],
        "CONTEXT": {
            "NETWORK": True,
            "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]",
            "USERDATA": base64.b64encode(beacon).decode(),
        },
    }


def _use_one_front_end(site: SiteData) -> None:
    del site["ha"]
    del site["nodes"]["control2"]
    del site["networks"]["replica"]
    del site["networks"]["service"]["service_addresses"]
    site["nodes"]["control1"] = {
        "roles": ["control", "cache"],
        "attach": {"service": {"device": "eno1"}},
        "fence": [],
        "addresses": {"service": "10.20.0.11"},
    }


def _unchanged(_: SiteData) -> None:
    pass


def _use_pacemaker(site: SiteData) -> None:
    site["ha"]["engine"] = "pacemaker"


def _use_volume_group(site: SiteData, datastores: dict[str, Any]) -> None:
    """The first datastore gets the ID 100, which is in the name of the volume group."""
    del site["cluster"]
    del site["rocci"]
    del site["san"]["filesystem"]
    site["san"] |= {"driver": "lvm", "volume_group": "vg-one-100"}
    site["opennebula"]["datastores"] = datastores


def _use_lvm(site: SiteData) -> None:
    datastores = {
        "san_images": {"ds_mad": "lvm"},
        "san_system": {"type": "system", "tm_mad": "lvm"},
    }
    _use_volume_group(site, datastores)
    site["opennebula"]["templates"][TEMPLATE]["attributes"]["TM_MAD_SYSTEM"] = "lvm"


def _use_fs_lvm_ssh(site: SiteData) -> None:
    datastores = {
        "san_system": {"type": "system", "tm_mad": "fs_lvm_ssh"},
        "san_images": {"ds_mad": "fs", "tm_mad": "fs_lvm_ssh"},
    }
    _use_volume_group(site, datastores)


_START = ("deploy", "verify", "boot")
_DISKS = ("host_power_cut", "persistent_disk", "no_old_data")
_INTERRUPTIONS = ("retried_migration", "retried_local_migration")
_END = (*_DISKS, "no_leftovers")
_LVM_END = (*_DISKS, "restore_volumes", "terminate_undeployed", "no_leftovers")
VARIANTS = {
    "networks": Variant(bonded_site.use_bond, bonded_site.STAGES),
    "gfs2": Variant(_unchanged, (*_START, "occi", "live_migration", "host_stays_dead", *_END)),
    "lvm": Variant(
        _use_lvm,
        (
            *_START,
            "live_migration_is_refused",
            "cold_migration",
            *_LVM_END,
            "thin_volumes_need_the_guard",
        ),
        images="san_images",
    ),
    "fs_lvm_ssh": Variant(
        _use_fs_lvm_ssh,
        (*_START, "live_migration", *_INTERRUPTIONS, *_LVM_END),
        images="san_images",
    ),
    "heartbeat": Variant(
        _unchanged,
        (*_START, "occi", "live_migration", "front_end_power_cut", *_END),
        native_front_end=False,
    ),
    "pacemaker": Variant(
        _use_pacemaker, (*_START, "front_end_power_cut", "host_stays_dead"), native_front_end=False
    ),
}
