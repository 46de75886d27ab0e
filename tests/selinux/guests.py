"""A lab whose guests are like servers that Enterprise Linux's installer has just left."""

from __future__ import annotations

import dataclasses
import json
import shutil
from pathlib import Path

import yaml

from b2ct.derived.interfaces import interfaces
from b2ct.lab import make, running
from b2ct.lab.accel import choose_accelerator
from b2ct.lab.lab import Lab
from b2ct.lab.plan import Guest, plan_lab
from b2ct.lab.settings import read_settings
from b2ct.load import read_site
from b2ct.model import ReleaseId, Site
from b2ct.render.debian.network import network_files
from b2ct.render.el.network_files import keyfiles
from tests.lab.marker import fill_disks
from tests.lab.runs import log_progress
from tests.opennebula.build import VENDOR
from tests.opennebula.content import packages
from tests.selinux import image

#: In the files of the sites, it stands for the web server on the host.
_HOST = "https://host.lab.example.org"
_LINE = "7.4"
_CARDS_FIRST = "/etc/systemd/system/NetworkManager.service.d/cards.conf"


def make_packages(folder: Path) -> None:
    """Make the tests' packages of OpenNebula, without their stand-in for the guests' libvirt."""
    VENDOR.folder.mkdir(parents=True, exist_ok=True)
    VENDOR.keys()
    content = [dataclasses.replace(package, files_el={}) for package in packages(_LINE)]
    VENDOR.dnf_repository(content, f"{_LINE}.0", folder / _LINE / "AlmaLinux/9/x86_64")
    shutil.copy(VENDOR.folder / VENDOR.key_file, folder)


def write_site(name: str, target: Path, repository: str, authorities: list[str]) -> None:
    """Write the folder of a site, with the address of the packages."""
    source = image.HERE / "sites" / name
    shutil.copytree(source.with_name("group_vars"), target / "group_vars", dirs_exist_ok=True)
    shutil.copytree(source, target, dirs_exist_ok=True)
    site = yaml.safe_load((source / "site.yml").read_text().replace(_HOST, repository))
    site["site"]["trust"] = authorities
    site["opennebula"] = site.get("opennebula", {}) | {
        "version": _LINE,
        "repository": repository,
        "gpg_key": f"{repository}/{VENDOR.key_file}",
        "gpg_fingerprint": VENDOR.fingerprint,
    }
    (target / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))


def new_lab(site: Path, policy: Path, folder: Path) -> Lab:
    """Return a lab whose guests are still off."""
    loaded = read_site(site)
    planned = plan_lab(loaded.site, read_settings(loaded.path), [ReleaseId.ALMALINUX_9])
    make.require_programs()
    make.require_memory(planned)
    disk = image.ensure(policy)
    accel = choose_accelerator(disk.kernel, log_progress)
    made = make.create_lab(
        loaded.site, loaded.path, planned, image=disk, folder=folder, accel=accel, saved={}
    )
    for guest in planned.guests:
        _use_network_manager(loaded.site, guest, folder / guest.name / make.IDENTITY_FILE)
    made = dataclasses.replace(made, guests=tuple(map(_with_selinux, made.guests)))
    running.write_description(folder, made)
    lab = Lab(folder, made)
    fill_disks(lab)
    return lab


def _with_selinux(guest: running.RunningGuest) -> running.RunningGuest:
    argv = list(guest.argv)
    argv[argv.index("-append") + 1] += " security=selinux audit=1 audit_backlog_limit=8192"
    return dataclasses.replace(guest, argv=tuple(argv))


def _use_network_manager(site: Site, guest: Guest, file: Path) -> None:
    """Replace Debian's network files in a guest's identity with those of the kickstart."""
    devices = interfaces(site, guest.node)
    macs = {card.name: card.mac for card in guest.nics}
    of_debian = {one.path for one in network_files(devices)}
    identity = json.loads(file.read_text())
    identity["files"] = [one for one in identity["files"] if one["path"] not in of_debian] + [
        {"path": one.path, "mode": int(one.mode, 8), "content": one.text(macs)}
        for one in keyfiles(devices)
    ]
    # Emulated, a card may get its name so late that NetworkManager has declared the network online.
    cards = " ".join(f"sys-subsystem-net-devices-{name}.device" for name in macs)
    order = f"[Unit]\nWants={cards}\nAfter={cards}\n"
    identity["files"].append({"path": _CARDS_FIRST, "mode": 0o644, "content": order})
    file.write_text(json.dumps(identity))
