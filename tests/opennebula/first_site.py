"""The workstation and the site of the scenarios with the real OpenNebula."""

from __future__ import annotations

import hashlib
import os
import re
import secrets
import subprocess
import uuid
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.containers import ordinary_admin
from tests.containers.session import ADMIN, admin_public_key
from tests.opennebula import which

#: The README's steps run on the workstation of tests/support/ordinary.py.
_IS_ORDINARY = os.environ.get("MOLECULE_SCENARIO_NAME") in ("first_cloud", "one_server")
_COMMANDS_THAT_LOG_IN = ("deploy", "node", "plan", "rotate", "status", "support-bundle", "verify")
FOLDER = Path(os.environ["B2CT_SESSION_FOLDER"], "my files" if _IS_ORDINARY else "workstation")
SITE = FOLDER / "inventories/torino"
FRONTEND_IP = "10.89.0.11"
ENVIRONMENT = {
    "B2CT_BASE_DIR": str(FOLDER / "base"),
    "XDG_CONFIG_HOME": str(FOLDER / "config"),
    "XDG_STATE_HOME": str(FOLDER / "state"),
}
if _IS_ORDINARY:
    # b2ct new stores the password, and b2ct must find it without a variable.
    VAULT_PASSWORD_FILE = FOLDER / "config/b2ct/vault-passwords/torino"
else:
    VAULT_PASSWORD_FILE = FOLDER / "vault-password"
    ENVIRONMENT["B2CT_VAULT_PASSWORD_FILE"] = str(VAULT_PASSWORD_FILE)
    ENVIRONMENT["ANSIBLE_VAULT_PASSWORD_FILE"] = str(VAULT_PASSWORD_FILE)


def run_unchecked(*argv: str | Path, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
    """Run a command in the workstation's folder, and return its result even if it fails.

    In the scenarios first_cloud and one_server, b2ct commands that log in to nodes run on a
    workstation where nothing was prepared for b2ct (see tests/support/ordinary.py).
    """
    if _IS_ORDINARY and argv[0] == "b2ct" and argv[1] in _COMMANDS_THAT_LOG_IN:
        return ordinary_admin.b2ct(*argv[1:], cwd=FOLDER, **ENVIRONMENT)
    environment = os.environ | ENVIRONMENT
    if argv[0] == "ansible-vault":
        environment["ANSIBLE_VAULT_PASSWORD_FILE"] = str(VAULT_PASSWORD_FILE)
    return subprocess.run(
        argv,
        input=stdin,
        cwd=FOLDER,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )


def run(*argv: str | Path, stdin: str | None = None) -> str:
    """Run a command in the workstation's folder, assert success, and return its stdout."""
    result = run_unchecked(*argv, stdin=stdin)
    assert result.returncode == 0, result.stdout[-6000:] + result.stderr[-6000:]
    return result.stdout


def backup(*options: str) -> str:
    """Run ``b2ct backup torino`` with a made-up boot ID, and return its output.

    Containers share the host's boot ID, so b2ct would mistake the workstation for a node.
    """
    (FOLDER / "boot_id").write_text(f"{uuid.uuid4()}\n")
    script = 'mount --bind boot_id /proc/sys/kernel/random/boot_id; exec b2ct backup torino "$@"'
    return run("unshare", "--mount", "sh", "-ec", script, "sh", *options)


def oneadmin(command: str, node: str = "control1") -> str:
    """Run a shell command as oneadmin in a node's container, and return its stdout."""
    return run("podman", "exec", node, "runuser", "-l", "oneadmin", "-c", command)


def run_on(node: str, script: str, stdin: str | None = None) -> str:
    """Run a shell script in a node's container, assert success, and return its stdout."""
    return run("podman", "exec", "-i", node, "sh", "-ec", script, stdin=stdin)


def code_block(text: str, language: str, index: int = 0) -> str:
    """Return the content of a Markdown code block in this language, by default the first."""
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)[index]


def edit_site(change, name: str = "torino") -> None:
    """Load the site's site.yml, let ``change`` modify it in place, and write it back."""
    file = SITE.with_name(name) / "site.yml"
    site = yaml.safe_load(file.read_text())
    change(site)
    file.write_text(yaml.safe_dump(site, sort_keys=False))


def add_to_vault(values: dict, name: str = "torino") -> None:
    """Add or replace variables in the site's encrypted vault.yml."""
    file = SITE.with_name(name) / "vault.yml"
    text = yaml.safe_dump(yaml.safe_load(run("ansible-vault", "view", file)) | values)
    run("ansible-vault", "encrypt", "--output", file, "-", stdin=text)


def create_site(
    vm_range: str, hypervisors: int = 1, name: str = "torino", *, b2ct: Sequence[str] = ("b2ct",)
) -> None:
    """Create the site with ``b2ct new``, and point it at the tests' package repository.

    :param vm_range: empty for the default network.
    :param b2ct: the command, which may be that of an earlier release.
    """
    if not FOLDER.exists():
        FOLDER.mkdir()
        VAULT_PASSWORD_FILE.write_text(secrets.token_hex(16))
    options = (
        "--release debian-13 --controls 1 --disk only --card eth0 --yes"
        " --domain scenario.example.org --subnet 10.89.0.0/24 --dns 10.89.0.1 --ntp 10.89.0.5"
        f" --admin {ADMIN} --hypervisors {hypervisors}"
    )
    if vm_range:
        options += f" --vm-range {vm_range}"
    run(*b2ct, "new", name, *options.split(), "--ssh-key", admin_public_key())
    use_test_packages(name)


def use_test_packages(name: str = "torino") -> None:
    """Point a new site at the tests' package repository, and adapt its template to their guest."""
    repository = (
        f"\nopennebula:\n  repository: {which.repository_setting('address')}\n"
        f"  gpg_key: {which.repository_setting('key')}\n  gpg_fingerprint:"
        f" '{which.fingerprint()}'\n"
    )
    file = SITE.with_name(name) / "site.yml"
    text = file.read_text().replace("\nopennebula:\n", repository)
    # The scenarios' guests report through OneGate that they are ready.
    file.write_text(text.replace("CONTEXT: {", "CONTEXT: {TOKEN: true, REPORT_READY: true, "))


def add_image(image: Path | None = None) -> None:
    """Register an image, by default the tests' guest image, as Debian's cloud image."""
    image = image or which.guest_image()
    with image.open("rb") as file:
        sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    run("b2ct", "base", "add", image, "--id", "debian-13-cloud", "--sha256", sha256)
