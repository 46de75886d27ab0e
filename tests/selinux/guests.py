"""Build a lab whose guests resemble freshly installed Enterprise Linux servers."""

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
from b2ct.shared.network.keyfiles import keyfiles
from b2ct.shared.network.networkd import networkd_files
from tests.lab.marker import fill_disks
from tests.lab.runs import log_progress
from tests.opennebula.build import VENDOR
from tests.opennebula.content import packages
from tests.selinux import image

#: In the sites' files, this placeholder stands for the web server on the host.
_PLACEHOLDER_URL = "https://host.lab.example.org"
_RELEASE_LINE = "7.4"
_WAIT_FOR_NICS_DROP_IN = "/etc/systemd/system/NetworkManager.service.d/cards.conf"


def make_packages(folder: Path) -> None:
    """Build the tests' OpenNebula packages, without the mock libvirt: guests have the real one."""
    VENDOR.folder.mkdir(parents=True, exist_ok=True)
    VENDOR.keys()
    rpm_packages = [
        dataclasses.replace(package, files_el={}) for package in packages(_RELEASE_LINE)
    ]
    VENDOR.dnf_repository(
        rpm_packages, f"{_RELEASE_LINE}.0", folder / _RELEASE_LINE / "AlmaLinux/9/x86_64"
    )
    shutil.copy(VENDOR.folder / VENDOR.key_file, folder)


def write_site(name: str, target: Path, repository: str, ca_certificates: list[str]) -> None:
    """Copy a site's folder to ``target``, and point it at the tests' package repository."""
    source = image.HERE / "sites" / name
    shutil.copytree(source.with_name("group_vars"), target / "group_vars", dirs_exist_ok=True)
    shutil.copytree(source, target, dirs_exist_ok=True)
    site = yaml.safe_load((source / "site.yml").read_text().replace(_PLACEHOLDER_URL, repository))
    site["site"]["trust"] = ca_certificates
    site["opennebula"] = site.get("opennebula", {}) | {
        "version": _RELEASE_LINE,
        "repository": repository,
        "gpg_key": f"{repository}/{VENDOR.key_file}",
        "gpg_fingerprint": VENDOR.fingerprint,
    }
    (target / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))


def new_lab(site: Path, policy: Path, folder: Path) -> Lab:
    """Create a lab for the site with this SELinux policy; its guests are not yet started."""
    loaded = read_site(site)
    lab_plan = plan_lab(loaded.site, read_settings(loaded.path), [ReleaseId.ALMALINUX_9])
    make.require_programs()
    make.require_memory(lab_plan)
    disk = image.ensure(policy)
    accel = choose_accelerator(disk.kernel, log_progress)
    running_lab = make.create_lab(
        loaded.site, loaded.path, lab_plan, image=disk, folder=folder, accel=accel, saved={}
    )
    for guest in lab_plan.guests:
        _use_network_manager(loaded.site, guest, folder / guest.name / make.IDENTITY_FILE)
    running_lab = dataclasses.replace(
        running_lab, guests=tuple(map(_with_selinux, running_lab.guests))
    )
    running.write_description(folder, running_lab)
    lab = Lab(folder, running_lab)
    fill_disks(lab)
    return lab


def _with_selinux(guest: running.RunningGuest) -> running.RunningGuest:
    """Return the guest with SELinux and auditing enabled on its kernel command line."""
    argv = list(guest.argv)
    argv[argv.index("-append") + 1] += " security=selinux audit=1 audit_backlog_limit=8192"
    return dataclasses.replace(guest, argv=tuple(argv))


def _use_network_manager(site: Site, guest: Guest, identity_file: Path) -> None:
    """Replace Debian's network files with the kickstart's NetworkManager keyfiles.

    ``identity_file`` is the JSON file that lists the files to install in the lab guest.
    """
    devices = interfaces(site, guest.node)
    macs = {nic.name: nic.mac for nic in guest.nics}
    debian_paths = {network_file.path for network_file in networkd_files(devices)}
    identity = json.loads(identity_file.read_text())
    identity["files"] = [
        entry for entry in identity["files"] if entry["path"] not in debian_paths
    ] + [
        {"path": entry.path, "mode": int(entry.mode, 8), "content": entry.text(macs)}
        for entry in keyfiles(devices)
    ]
    # Under emulation, a NIC may be renamed only after NetworkManager has declared the network
    # online.
    device_units = " ".join(f"sys-subsystem-net-devices-{name}.device" for name in macs)
    drop_in = f"[Unit]\nWants={device_units}\nAfter={device_units}\n"
    identity["files"].append({"path": _WAIT_FOR_NICS_DROP_IN, "mode": 0o644, "content": drop_in})
    identity_file.write_text(json.dumps(identity))
