"""Create, start and stop the nodes of a lab variant. All their state is in a single folder."""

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
from tests.opennebula import driver_timeout, small_guest, which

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
    # systemd runs every generator on each reload, and a deployment reloads dozens of times.
    "find /usr/lib/systemd/system-generators -type f ! -name '*fstab*' ! -name '*sysv*' -delete",
)
#: With the public CAs, update-ca-certificates takes minutes.
NO_PUBLIC_CAS = (": >/etc/ca-certificates.conf", "find /etc/ssl/certs -type l -delete")


def environment(folder: Path) -> dict[str, str]:
    """Return the environment variables that keep b2ct's state in the folder."""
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
        data = _deep_merge(data, yaml.safe_load((folder / "changes.yml").read_text()))
    (site / "site.yml").write_text(yaml.safe_dump(data, sort_keys=False))
    (site / "lab.yml").write_text(yaml.safe_dump(variant.lab_settings()))
    real.allow_slow_starts(site)
    if not (site / "vault.yml").exists():
        (folder / "vault-password").write_text("of-the-vault\n")
        encrypt = ["ansible-vault", "encrypt", "--output", str(site / "vault.yml"), "-"]
        subprocess.run(encrypt, input=yaml.safe_dump(_VAULT), text=True, check=True)
    return site


def _deep_merge(old: object, new: object) -> object:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: _deep_merge(old.get(key), value) for key, value in new.items()}
    return new


def write_lab_site(lab: Lab, packages: str, authorities: list[str]) -> Path:
    """Write the lab's inventory, with package and backup repositories; return its path.

    ``packages`` is the URL of the OpenNebula packages, and ``authorities`` are the CA certificates
    for it.
    """
    inventory = write_inventory(lab.folder, lab.running)
    real.add_repositories(inventory, lab.folder.parent / "backups", packages, authorities)
    return inventory


def _add_media(folder: Path) -> None:
    """Register a minimal guest image in place of Debian's cloud image."""
    guest = folder / "guest.qcow2"
    small_guest.build(guest)
    subprocess.run(["qemu-img", "resize", "-q", guest, "256M"], check=True)
    sha256 = hashlib.sha256(guest.read_bytes()).hexdigest()
    result = b2ct("base", "add", str(guest), "--id", "debian-13-cloud", "--sha256", sha256)
    assert result.returncode == 0, result.stderr


def _create_lab(site: Path, folder: Path) -> Lab:
    """Create the lab of a variant, with tap devices for its networks."""
    _add_media(folder)
    # All variants have the same image.
    image = real.site_image(read_site(REFERENCE).site)
    (folder / "image").unlink(missing_ok=True)
    (folder / "image").symlink_to(image.folder)
    lab = real.new_lab(site, folder / "lab", image)
    lab = Lab(lab.folder, network.with_taps(lab.running))
    running.write_description(lab.folder, lab.running)
    return lab


def _qemu_guests_only(variant: Variant, lab: Lab) -> Lab:
    """Return the lab with only its QEMU guests, without a containerized front-end."""
    guests = lab.running.guests
    if variant.native_front_end:
        guests = tuple(guest for guest in guests if guest.name != _FRONT_END)
    return Lab(lab.folder, dataclasses.replace(lab.running, guests=guests))


def boot(lab: Lab) -> None:
    """Boot the guests in up to four attempts, as udev can time out on a busy host."""
    for _ in range(3):
        with suppress(B2ctError):
            lab.start_guests(silent)
            return
    lab.start_guests(silent)


def prepare(lab: Lab, name: str) -> None:
    """Tune a new guest so that it is fast enough under emulation."""
    commands = [*FEWER_PROCESSES]
    if which.folder():
        commands += NO_PUBLIC_CAS
    if name not in HOSTS:
        commands.append(driver_timeout.script())
    result = lab.run(name, "sh -e", stdin="\n".join(commands))
    assert result.returncode == 0, result.stderr
    install = "install -D -m 0644 /dev/stdin /usr/local/lib/site_ruby/rubygems.rb"
    result = lab.run(name, install, stdin=Path(__file__).with_name("ruby_cache.rb").read_text())
    assert result.returncode == 0, result.stderr


def passed(folder: Path) -> list[str]:
    """Return the names of the stages that have passed, from the file ``passed``."""
    file = folder / "passed"
    return [line.split()[0] for line in file.read_text().splitlines()] if file.exists() else []


def start(variant: Variant, folder: Path) -> None:
    """Start the nodes in a new session; create them first if the folder has none."""
    site = write_site(variant, folder)
    lab = Lab.at(folder / "lab") or _create_lab(site, folder)
    loaded = read_site(site)
    lab_plan = plan_lab(loaded.site, read_settings(loaded.path), [real.RELEASE.id])
    network.create_bridges(lab_plan)
    lab.running.sockets.mkdir(mode=0o700, exist_ok=True)
    for guest in lab.running.guests:
        guest.sockets.mkdir(exist_ok=True)
    lab.start_supervisor()
    front_end = lab.running.guest(_FRONT_END)
    if variant.native_front_end:
        container.start(
            lab_plan.guests[0], front_end, GuestImage(folder / "image"), lab.running.user
        )
    guests = _qemu_guests_only(variant, lab)
    boot(guests)
    if "deploy" not in passed(folder):
        for guest in guests.running.guests:
            prepare(lab, guest.name)
    if variant.native_front_end:
        until("the front-end answers", lambda: lab.run(_FRONT_END, "true").returncode == 0)


def stop(variant: Variant, folder: Path) -> None:
    """Shut down the nodes, front-ends first, as they would otherwise fence the hosts."""
    lab = Lab.at(folder / "lab")
    if lab is None or lab.supervisor is None:
        return
    if variant.native_front_end:
        container.stop(_FRONT_END)
    for guest in _qemu_guests_only(variant, lab).running.guests:
        if lab.process(guest.name) is not None:
            lab.run(guest.name, "systemctl poweroff")
            until(f"{guest.name} is off", lambda name=guest.name: lab.process(name) is None, 900)
