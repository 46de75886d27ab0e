"""Create, start and stop the machines of a variant. All that they store is in one folder."""

from __future__ import annotations

import dataclasses
import hashlib
import subprocess
from contextlib import suppress
from pathlib import Path

import yaml

from b2ct.errors import B2ctError
from b2ct.lab import running
from b2ct.lab.image import GuestImage
from b2ct.lab.inventory import write_inventory
from b2ct.lab.lab import Lab
from b2ct.lab.plan import plan_lab
from b2ct.lab.settings import read_settings
from b2ct.load import read_site
from iso_builder.progress import silent
from tests.lab import real
from tests.lab.cloud import container, network
from tests.lab.cloud.variants import HOSTS, REFERENCE, USER, Variant
from tests.lab.runs import b2ct, until
from tests.opennebula import driver_timeout as patience
from tests.opennebula import small_guest, which

PASSWORDS = {"oneadmin": "of-the-admin-123", USER: "of-the-user-1234"}
_VAULT = {
    "vault_opennebula_db_password": "of-the-database-12",
    "vault_oneadmin_password": PASSWORDS["oneadmin"],
    "vault_opennebula_user_passwords": {USER: PASSWORDS[USER]},
    "vault_backup_password": "of-the-backups-12345",
}
_FRONT_END = "control1"
FEWER_PROCESSES = (
    # Each login would start a service manager for its user.
    "sed -i /pam_systemd/d /etc/pam.d/common-session",
    # systemd starts each generator at every reload, and a deployment has dozens of reloads.
    "find /usr/lib/systemd/system-generators -type f ! -name '*fstab*' ! -name '*sysv*' -delete",
)
#: With the public CAs, update-ca-certificates takes minutes.
NO_PUBLIC_CAS = (": >/etc/ca-certificates.conf", "find /etc/ssl/certs -type l -delete")


def environment(folder: Path) -> dict[str, str]:
    """Return the variables that keep b2ct's own files in the folder."""
    return {
        "ANSIBLE_VAULT_PASSWORD_FILE": str(folder / "vault-password"),
        "B2CT_BASE_DIR": str(folder / "base"),
        "XDG_STATE_HOME": str(folder / "state"),
    }


def write_site(variant: Variant, folder: Path) -> Path:
    """Write the site, and return its folder. Settings in changes.yml override the variant's."""
    site = folder / "site"
    site.mkdir(exist_ok=True)
    data = variant.site()
    if (folder / "changes.yml").exists():
        data = _merged(data, yaml.safe_load((folder / "changes.yml").read_text()))
    (site / "site.yml").write_text(yaml.safe_dump(data, sort_keys=False))
    (site / "lab.yml").write_text(yaml.safe_dump(variant.lab_settings()))
    real.allow_slow_starts(site)
    if not (site / "vault.yml").exists():
        (folder / "vault-password").write_text("of-the-vault\n")
        encrypt = ["ansible-vault", "encrypt", "--output", str(site / "vault.yml"), "-"]
        subprocess.run(encrypt, input=yaml.safe_dump(_VAULT), text=True, check=True)
    return site


def _merged(old: object, new: object) -> object:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: _merged(old.get(key), value) for key, value in new.items()}
    return new


def write_lab_site(lab: Lab, packages: str, authorities: list[str]) -> Path:
    """Write the lab's inventory, with the repositories of packages and backups; return it."""
    inventory = write_inventory(lab.folder, lab.running)
    real.add_repositories(inventory, lab.folder.parent / "backups", packages, authorities)
    return inventory


def _add_media(folder: Path) -> None:
    """Put a small guest in the place of Debian's cloud image."""
    guest = folder / "guest.qcow2"
    small_guest.build(guest)
    subprocess.run(["qemu-img", "resize", "-q", guest, "256M"], check=True)
    sha256 = hashlib.sha256(guest.read_bytes()).hexdigest()
    done = b2ct("base", "add", str(guest), "--id", "debian-13-cloud", "--sha256", sha256)
    assert done.returncode == 0, done.stderr


def _create(site: Path, folder: Path) -> Lab:
    _add_media(folder)
    # All variants have the same image.
    image = real.site_image(read_site(REFERENCE).site)
    (folder / "image").unlink(missing_ok=True)
    (folder / "image").symlink_to(image.folder)
    lab = real.new_lab(site, folder / "lab", image)
    lab = Lab(lab.folder, network.with_taps(lab.running))
    running.write_description(lab.folder, lab.running)
    return lab


def _guests_of(variant: Variant, lab: Lab) -> Lab:
    """Return the lab without its container."""
    guests = lab.running.guests
    if variant.native_front_end:
        guests = tuple(guest for guest in guests if guest.name != _FRONT_END)
    return Lab(lab.folder, dataclasses.replace(lab.running, guests=guests))


def boot(lab: Lab) -> None:
    """On a busy host, udev in a new guest can miss its time limit. Another attempt continues."""
    for _ in range(3):
        with suppress(B2ctError):
            lab.start_guests(silent)
            return
    lab.start_guests(silent)


def prepare(lab: Lab, name: str) -> None:
    """Adapt a new guest to emulation."""
    commands = [*FEWER_PROCESSES]
    if which.folder():
        commands += NO_PUBLIC_CAS
    if name not in HOSTS:
        commands.append(patience.script())
    done = lab.run(name, "sh -e", stdin="\n".join(commands))
    assert done.returncode == 0, done.stderr
    install = "install -D -m 0644 /dev/stdin /usr/local/lib/site_ruby/rubygems.rb"
    done = lab.run(name, install, stdin=Path(__file__).with_name("ruby_cache.rb").read_text())
    assert done.returncode == 0, done.stderr


def passed(folder: Path) -> list[str]:
    """Return the stages that have passed. Their file also has the time that each took."""
    file = folder / "passed"
    return [line.split()[0] for line in file.read_text().splitlines()] if file.exists() else []


def start(variant: Variant, folder: Path) -> None:
    """Start the machines in a new session; create them if the folder has none."""
    site = write_site(variant, folder)
    lab = Lab.at(folder / "lab") or _create(site, folder)
    loaded = read_site(site)
    planned = plan_lab(loaded.site, read_settings(loaded.path), [real.RELEASE.id])
    network.create(planned)
    lab.running.sockets.mkdir(mode=0o700, exist_ok=True)
    for guest in lab.running.guests:
        guest.sockets.mkdir(exist_ok=True)
    lab.start_supervisor()
    front_end = lab.running.guest(_FRONT_END)
    if variant.native_front_end:
        container.start(
            planned.guests[0], front_end, GuestImage(folder / "image"), lab.running.user
        )
    guests = _guests_of(variant, lab)
    boot(guests)
    if "deploy" not in passed(folder):
        for guest in guests.running.guests:
            prepare(lab, guest.name)
    if variant.native_front_end:
        until("the front-end answers", lambda: lab.run(_FRONT_END, "true").returncode == 0)


def stop(variant: Variant, folder: Path) -> None:
    """Shut the machines down, the front-ends first: they would fence the hosts."""
    lab = Lab.at(folder / "lab")
    if lab is None or lab.supervisor is None:
        return
    if variant.native_front_end:
        container.stop(_FRONT_END)
    for guest in _guests_of(variant, lab).running.guests:
        if lab.process(guest.name) is not None:
            lab.run(guest.name, "systemctl poweroff")
            until(f"{guest.name} is off", lambda name=guest.name: lab.process(name) is None, 900)
