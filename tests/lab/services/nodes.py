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
from tests.lab.cloud import nodes as machines
from tests.lab.runs import ROOT, SITES, StorageLab, told
from tests.opennebula import content
from tests.opennebula.first_site import FOLDER
from tests.support.doubles.remote_clouds import WIREGUARD_KEYS

SITE = SITES / "ha2all"
INVENTORY = FOLDER / "lab" / inventory.INVENTORY_FOLDER
FIRST = "control1"
SECOND = "control2"
HYPERVISOR = "node1"
#: The roles of OpenNebula do not declare these.
_WITH_OPENNEBULA = frozenset({"gpg", "ipset", "iptables"})
_HERE = Path(__file__).parent


def lab() -> Lab:
    found = Lab.at(FOLDER / "lab")
    assert found is not None
    return found


def on(node: str, command: str) -> str:
    return StorageLab(lab()).said(node, command)


def _plan() -> LabPlan:
    loaded = read_site(SITE)
    return plan_lab(loaded.site, read_settings(loaded.path))


def disk() -> image.GuestImage:
    """Return the lab's image with Debian's packages for the site."""
    base = image.ensure_guest_image(image.cache_folder(), told)
    by_role = service_packages(read_site(SITE).site, image.RELEASE)
    packages = sorted(_WITH_OPENNEBULA.union(*by_role.values()) - {"unattended-upgrades"})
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
    """Let no packet leave the session."""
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
    created = real.new_lab(SITE, FOLDER / "lab", disk())
    running.write_description(created.folder, network.with_taps(created.running))
    _disconnect()
    network.create(_plan())
    lab().start_supervisor()


def start_hypervisor() -> None:
    guest = lab().running.guest(HYPERVISOR)
    container.start(_plan().guests[-1], guest, disk(), lab().running.user, "--device=/dev/net/tun")
    lab().await_ssh(guest)


def start_front_ends() -> None:
    whole = lab()
    guests = tuple(map(whole.running.guest, (FIRST, SECOND)))
    machines.boot(Lab(whole.folder, dataclasses.replace(whole.running, guests=guests)))
    for node in (FIRST, SECOND, HYPERVISOR):
        on(node, " && ".join((*machines.FEWER_PROCESSES, *machines.NO_PUBLIC_CAS)))


def start_partner() -> None:
    echo = ROOT / "roles/vpn/files/echo.sh"
    argv = ["sh", _HERE / "partner.sh", network.SERVICE_BRIDGE, WIREGUARD_KEYS["torino"][1], echo]
    subprocess.run(argv, input=WIREGUARD_KEYS["padova"][0], text=True, check=True)


@contextmanager
def repository() -> Iterator[None]:
    """Serve the packages of the test double, and name them in the lab's site."""
    vendor = Vendor("b2ct tests", FOLDER / "vendor", running.HOST)
    packages = vendor.folder / "repo"
    if not packages.exists():
        vendor.keys()
        debian = packages / "7.4/Debian/12"
        vendor.apt_repository(content.packages("7.4"), "7.4.0", debian, component="opennebula")
        shutil.copy(vendor.folder / vendor.key_file, packages)
    with real.served(packages, FOLDER) as (url, authorities):
        # Not the lab's own copy, which lacks the VPN.
        site = yaml.safe_load((SITE / "site.yml").read_text())
        site["site"]["trust"] = authorities
        site["opennebula"] |= {
            "repository": url,
            "gpg_key": f"{url}/{vendor.key_file}",
            "gpg_fingerprint": vendor.fingerprint,
        }
        (INVENTORY / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
        yield
