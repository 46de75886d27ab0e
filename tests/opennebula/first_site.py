"""The workstation and the site of the scenarios with the real OpenNebula."""

from __future__ import annotations

import hashlib
import os
import re
import secrets
import subprocess
import uuid
from pathlib import Path

import yaml

from tests.containers import ordinary_admin
from tests.containers.session import ADMIN, admin_public_key
from tests.opennebula import which

#: The tutorial runs on the workstation of tests/support/ordinary.py.
_IS_ORDINARY = os.environ.get("MOLECULE_SCENARIO_NAME") == "first_cloud"
_COMMANDS_THAT_LOG_IN = ("deploy", "node", "plan", "rotate", "status", "support-bundle", "verify")
FOLDER = Path(os.environ["B2CT_SESSION_FOLDER"], "my files" if _IS_ORDINARY else "workstation")
SITE = FOLDER / "inventories/torino"
FRONT = "10.89.0.11"
SETTINGS = {
    "B2CT_VAULT_PASSWORD_FILE": str(FOLDER / "vault-password"),
    "ANSIBLE_VAULT_PASSWORD_FILE": str(FOLDER / "vault-password"),
    "B2CT_BASE_DIR": str(FOLDER / "base"),
    "XDG_STATE_HOME": str(FOLDER / "state"),
}


def attempt(*argv: str | Path, feed: str | None = None) -> subprocess.CompletedProcess[str]:
    if _IS_ORDINARY and argv[0] == "b2ct" and argv[1] in _COMMANDS_THAT_LOG_IN:
        return ordinary_admin.b2ct(*argv[1:], cwd=FOLDER, **SETTINGS)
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


def backup(*options: str) -> str:
    """Containers have the host's boot ID, by which b2ct would take the workstation for a node."""
    (FOLDER / "boot_id").write_text(f"{uuid.uuid4()}\n")
    script = 'mount --bind boot_id /proc/sys/kernel/random/boot_id; exec b2ct backup torino "$@"'
    return run("unshare", "--mount", "sh", "-ec", script, "sh", *options)


def oneadmin(command: str, node: str = "control1") -> str:
    return run("podman", "exec", node, "runuser", "-l", "oneadmin", "-c", command)


def on(node: str, script: str, feed: str | None = None) -> str:
    return run("podman", "exec", "-i", node, "sh", "-ec", script, feed=feed)


def block(text: str, language: str, number: int = 0) -> str:
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)[number]


def edit_site(change, name: str = "torino") -> None:
    file = SITE.with_name(name) / "site.yml"
    site = yaml.safe_load(file.read_text())
    change(site)
    file.write_text(yaml.safe_dump(site, sort_keys=False))


def add_to_vault(values: dict, name: str = "torino") -> None:
    file = SITE.with_name(name) / "vault.yml"
    text = yaml.safe_dump(yaml.safe_load(run("ansible-vault", "view", file)) | values)
    run("ansible-vault", "encrypt", "--output", file, "-", feed=text)


def new(vm_range: str, hypervisors: int = 1, name: str = "torino") -> None:
    """Let `b2ct new` write the site, and give it the repository of the tests."""
    if not FOLDER.exists():
        FOLDER.mkdir()
        (FOLDER / "vault-password").write_text(secrets.token_hex(16))
    options = (
        "--release debian-13 --controls 1 --disk only --card eth0 --yes"
        " --domain scenario.example.org --subnet 10.89.0.0/24 --dns 10.89.0.1 --ntp 10.89.0.5"
        f" --admin {ADMIN} --hypervisors {hypervisors} --vm-range {vm_range}"
    )
    run("b2ct", "new", name, *options.split(), "--ssh-key", admin_public_key())
    repository = (
        f"\nopennebula:\n  repository: {which.answer('address')}\n"
        f"  gpg_key: {which.answer('key')}\n  gpg_fingerprint: '{which.fingerprint()}'\n"
    )
    file = SITE.with_name(name) / "site.yml"
    file.write_text(file.read_text().replace("\nopennebula:\n", repository))


def add_image(image: Path | None = None) -> None:
    """Put an image, by default the guest of the tests, in the place of Debian's image."""
    image = image or which.guest_image()
    with image.open("rb") as file:
        sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    run("b2ct", "base", "add", image, "--id", "debian-13-cloud", "--sha256", sha256)
