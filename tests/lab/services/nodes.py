"""Two front-ends in QEMU, a hypervisor in a container, and another site in a network namespace."""

from __future__ import annotations

import dataclasses
import hashlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from b2ct.image.service_packages import service_packages
from b2ct.lab import image, inventory, running
from b2ct.lab.lab import Lab
from b2ct.lab.plan import LabPlan, plan_lab
from b2ct.lab.settings import read_settings
from b2ct.load import read_site
from tests.containers import apt
from tests.containers.vendor import Vendor
from tests.lab import real
from tests.lab.cloud import container, network
from tests.lab.cloud import nodes as cloud_nodes
from tests.lab.runs import ROOT, SITES, StorageLab, log_progress
from tests.opennebula import content
from tests.opennebula.first_site import FOLDER
from tests.support.doubles.remote_clouds import WIREGUARD_KEYS

SITE = SITES / "ha2all"
INVENTORY = FOLDER / "lab" / inventory.INVENTORY_FOLDER
CONTROL1 = "control1"
CONTROL2 = "control2"
HYPERVISOR = "node1"
#: Debian packages that OpenNebula needs, and that its roles do not declare.
_OPENNEBULA_PACKAGES = frozenset({"gpg", "ipset", "iptables"})
_HERE = Path(__file__).parent


def current_lab() -> Lab:
    existing = Lab.at(FOLDER / "lab")
    assert existing is not None
    return existing


def run_on(node: str, command: str) -> str:
    """Run a command on a node, assert that it succeeds, and return its output."""
    return StorageLab(current_lab()).output_of(node, command)


def _plan() -> LabPlan:
    loaded = read_site(SITE)
    return plan_lab(loaded.site, read_settings(loaded.path))


def disk_image() -> image.GuestImage:
    """Return the lab's image extended with the site's Debian packages; build it if missing."""
    base = image.ensure_guest_image(image.cache_folder(), log_progress)
    by_role = service_packages(read_site(SITE).site, image.RELEASE)
    packages = sorted(_OPENNEBULA_PACKAGES.union(*by_role.values()) - {"unattended-upgrades"})
    script = _HERE / "image.sh"
    digest = hashlib.sha256(f"{packages}{script.read_text()}".encode()).hexdigest()
    folder = Path(f"{base.folder}-{digest[:8]}")
    if not folder.is_dir():
        with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
            copy = image.GuestImage(Path(temporary, "image"))
            subprocess.run(["cp", "--recursive", base.folder, copy.folder], check=True)
            argv = ["unshare", "--mount", "sh", script, copy.root, *packages]
            subprocess.run(argv, input=apt.sources(image.RELEASE.suite), text=True, check=True)
            copy.folder.rename(folder)
    return image.GuestImage(folder)


def _disconnect() -> None:
    """Cut the session off from the outside network."""
    network.ip("route delete default")
    network.ip("address flush dev tap0")


@contextmanager
def online() -> Iterator[None]:
    """Connect the session as slirp4netns does, so that containers can install packages."""
    network.ip("address add 10.0.2.100/24 dev tap0")
    network.ip("route add default via 10.0.2.2")
    try:
        yield
    finally:
        _disconnect()


def create_lab() -> None:
    """Create the lab and its bridges, without starting any node."""
    created = real.new_lab(SITE, FOLDER / "lab", disk_image())
    running.write_description(created.folder, network.with_taps(created.running))
    _disconnect()
    network.create_bridges(_plan())
    current_lab().start_supervisor()


def start_hypervisor() -> None:
    guest = current_lab().running.guest(HYPERVISOR)
    container.start(
        _plan().guests[-1], guest, disk_image(), current_lab().running.user, "--device=/dev/net/tun"
    )
    current_lab().await_ssh(guest)


def start_front_ends() -> None:
    """Boot both front-ends, and tune all nodes for speed under emulation."""
    full_lab = current_lab()
    guests = tuple(map(full_lab.running.guest, (CONTROL1, CONTROL2)))
    cloud_nodes.boot(Lab(full_lab.folder, dataclasses.replace(full_lab.running, guests=guests)))
    for node in (CONTROL1, CONTROL2, HYPERVISOR):
        run_on(node, " && ".join((*cloud_nodes.FEWER_PROCESSES, *cloud_nodes.NO_PUBLIC_CAS)))


def start_partner() -> None:
    """Start the partner site's end of the VPN in a network namespace."""
    echo = ROOT / "roles/vpn/files/echo.sh"
    argv = ["sh", _HERE / "partner.sh", network.SERVICE_BRIDGE, WIREGUARD_KEYS["torino"][1], echo]
    subprocess.run(argv, input=WIREGUARD_KEYS["padova"][0], text=True, check=True)


@contextmanager
def repository() -> Iterator[None]:
    """Serve the mock OpenNebula packages, and point the lab's site.yml at them."""
    vendor = Vendor("b2ct tests", FOLDER / "vendor", running.HOST)
    packages = vendor.folder / "repo"
    if not packages.exists():
        vendor.keys()
        debian = packages / "7.4/Debian/12"
        vendor.apt_repository(content.packages("7.4"), "7.4.0", debian, component="opennebula")
        shutil.copy(vendor.folder / vendor.key_file, packages)
    with real.serve_packages(packages, FOLDER) as (url, authorities):
        # Start from the original site.yml, as the lab's copy lacks the VPN.
        site = yaml.safe_load((SITE / "site.yml").read_text())
        site["site"]["trust"] = authorities
        site["opennebula"] |= {
            "repository": url,
            "gpg_key": f"{url}/{vendor.key_file}",
            "gpg_fingerprint": vendor.fingerprint,
        }
        (INVENTORY / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
        yield
