"""The workstation and the site of the scenarios first_cloud and first_year."""

from __future__ import annotations

import hashlib
import os
import secrets
import subprocess
from pathlib import Path

from tests.containers.session import ADMIN, admin_public_key
from tests.opennebula import which

FOLDER = Path(os.environ["B2CT_SESSION_FOLDER"]) / "workstation"
SITE = FOLDER / "inventories/torino"
FRONT = "10.89.0.11"
SETTINGS = {
    "B2CT_VAULT_PASSWORD_FILE": str(FOLDER / "vault-password"),
    "ANSIBLE_VAULT_PASSWORD_FILE": str(FOLDER / "vault-password"),
    "B2CT_BASE_DIR": str(FOLDER / "base"),
    "XDG_STATE_HOME": str(FOLDER / "state"),
}


def attempt(*argv: str | Path, feed: str | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        argv,
        input=feed,
        cwd=FOLDER,
        env=os.environ | SETTINGS,
        capture_output=True,
        text=True,
        check=False,
    )


def run(*argv: str | Path, feed: str | None = None) -> str:
    done = attempt(*argv, feed=feed)
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-6000:]
    return done.stdout


def oneadmin(command: str) -> str:
    return run("podman", "exec", "control1", "runuser", "-l", "oneadmin", "-c", command)


def new(vm_range: str, hypervisors: int = 1) -> None:
    """Let `b2ct new` write the site, and give it the repository of the tests."""
    FOLDER.mkdir()
    (FOLDER / "vault-password").write_text(secrets.token_hex(16))
    options = (
        "--release debian-13 --controls 1 --disk only --card eth0 --yes"
        " --domain scenario.example.org --subnet 10.89.0.0/24 --dns 10.89.0.1 --ntp 10.89.0.5"
        f" --admin {ADMIN} --hypervisors {hypervisors} --vm-range {vm_range}"
    )
    run("b2ct", "new", "torino", *options.split(), "--ssh-key", admin_public_key())
    repository = (
        f"\nopennebula:\n  repository: {which.answer('address')}\n"
        f"  gpg_key: {which.answer('key')}\n  gpg_fingerprint: '{which.fingerprint()}'\n"
    )
    file = SITE / "site.yml"
    file.write_text(file.read_text().replace("\nopennebula:\n", repository))


def add_image() -> None:
    """Put the guest of the tests in the place of Debian's image."""
    image = which.guest_image()
    with image.open("rb") as file:
        sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    run("b2ct", "base", "add", image, "--id", "debian-13-cloud", "--sha256", sha256)
