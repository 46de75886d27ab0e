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
#: The test host's address on the service network.
GATEWAY = "10.20.0.1"
#: Its address for beacon.sh. VMs may send to "the internet", but not to the service network.
BEACON_RECEIVER = "192.0.2.1"
HOSTS = ("node1", "node2")
USER = "grace"
WWID = "350000b2c70000001"
#: The name of the image, and of the template, that `b2ct new` writes.
TEMPLATE = "debian-13"
NAT_NETWORK = "machines"
SiteData = dict[str, Any]


@dataclass(frozen=True)
class Variant:
    """A site, and the stages that run on it: the tests of stages.py, without ``test_``."""

    change: Callable[[SiteData], None]
    stages: tuple[str, ...]
    #: Whether the site has a single front-end in a container, which is much faster than a QEMU
    #: guest.
    native_front_end: bool = True
    #: The datastore for images on the SAN.
    images: str = "default"

    def site(self) -> SiteData:
        """Return the variant's site.yml as a dictionary."""
        site: SiteData = yaml.safe_load((REFERENCE / "site.yml").read_text())
        _fit_into_lab(site, self.images)
        if self.native_front_end:
            _use_one_front_end(site)
        self.change(site)
        return site

    def lab_settings(self) -> dict[str, Any]:
        """Return the variant's lab.yml as a dictionary."""
        site = self.site()
        # The scheduler needs room for the 10 GiB disk of rOCCI's smallest size.
        lun_size = "12GiB" if "rocci" in site else "4GiB"
        luns = {"disk1": {"size": lun_size, "nodes": list(HOSTS)}} if "san" in site else {}
        memory = 2560 if "rocci" in site else 1536
        # With two emulated processors of QEMU 7.2, Debian 13's kernel can die in "Oops: int3".
        return {"memory": memory, "cpus": 1, "self_test": 15, "luns": luns}


def _fit_into_lab(site: SiteData, image_datastore: str) -> None:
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
    opennebula = site["opennebula"]
    # rOCCI's smallest size reserves a full CPU and 2 GiB, but the guest uses little of that.
    overcommitted = {"attributes": {"RESERVED_CPU": -200, "RESERVED_MEM": -(2 << 20)}}
    opennebula["hosts"] = {name: copy.deepcopy(overcommitted) for name in HOSTS}
    ssh_key_attribute = {"SSH_PUBLIC_KEY": admin_public_key()}
    opennebula["users"]["oneadmin"]["attributes"] = ssh_key_attribute
    opennebula["users"][USER] = {"attributes": ssh_key_attribute}
    shared_with_users = {"group": "users", "mode": "640"}
    opennebula["images"][TEMPLATE] |= shared_with_users | {
        "datastore": image_datastore,
        "attributes": {"DEV_PREFIX": "vd"},
    }
    opennebula["templates"][TEMPLATE] |= shared_with_users
    beacon = Path(__file__).with_name("beacon.sh").read_bytes()
    opennebula["templates"][TEMPLATE]["attributes"] = {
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
    """Replace the HA pair with a single front-end, which is also the cache."""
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


def _add_nat_network(site: SiteData) -> None:
    """Add the network that `b2ct new` gives VMs."""
    ipv4 = {"subnet": "10.213.0.0/22", "gateway": "10.213.0.1"}
    ipv4_ranges = {"vm_ranges": [{"first": "10.213.0.10", "last": "10.213.3.254"}]}
    site["networks"][NAT_NETWORK] = {"purpose": "private", "nat": True, "ipv4": ipv4 | ipv4_ranges}


def _use_pacemaker(site: SiteData) -> None:
    site["ha"]["engine"] = "pacemaker"


def _use_volume_group(site: SiteData, datastores: dict[str, Any]) -> None:
    """Replace GFS2 with a plain LVM volume group and these datastores.

    The first datastore gets the ID 100, which is part of the volume group's name.
    """
    del site["cluster"]
    del site["rocci"]
    del site["san"]["filesystem"]
    site["san"] |= {"driver": "lvm", "volume_group": "vg-one-100"}
    site["opennebula"]["datastores"] = datastores


def _use_lvm(site: SiteData) -> None:
    """Put the site's datastores on the SAN with OpenNebula's ``lvm`` driver."""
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


_FIRST_STAGES = ("deploy", "verify", "boot")
_DISK_STAGES = ("host_power_cut", "persistent_disk", "no_old_data")
_INTERRUPTION_STAGES = ("retried_migration", "retried_local_migration")
_LAST_STAGES = (*_DISK_STAGES, "lost_rules", "no_leftovers")
_LVM_LAST_STAGES = (*_DISK_STAGES, "restore_volumes", "terminate_undeployed", "no_leftovers")
VARIANTS = {
    "networks": Variant(bonded_site.use_bond, bonded_site.STAGES),
    "gfs2": Variant(
        _unchanged, (*_FIRST_STAGES, "occi", "live_migration", "host_stays_dead", *_LAST_STAGES)
    ),
    "lvm": Variant(
        _use_lvm,
        (
            *_FIRST_STAGES,
            "live_migration_is_refused",
            "cold_migration",
            *_LVM_LAST_STAGES,
            "thin_volumes_need_the_guard",
        ),
        images="san_images",
    ),
    "fs_lvm_ssh": Variant(
        _use_fs_lvm_ssh,
        (*_FIRST_STAGES, "live_migration", *_INTERRUPTION_STAGES, *_LVM_LAST_STAGES),
        images="san_images",
    ),
    "heartbeat": Variant(
        _add_nat_network,
        (*_FIRST_STAGES, "occi", "live_migration", "front_end_power_cut", "nat", *_LAST_STAGES),
        native_front_end=False,
    ),
    "pacemaker": Variant(
        _use_pacemaker,
        (*_FIRST_STAGES, "front_end_power_cut", "host_stays_dead"),
        native_front_end=False,
    ),
}
