"""One whole unattended installation of Debian from our key, to a login over ssh.

Long: tens of minutes in emulation. It is a tier of its own (``make install-test``) and says at
the end how long it took. ``B2CT_TEST_KEEP=FOLDER`` keeps disk and logs there.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from tests.boot.archive import Archive
from tests.boot.diskview import gpt
from tests.boot.installer import (
    SystemLog,
    archive,
    blank_disk,
    digest,
    lab_key,
    read_volume_group,
)
from tests.boot.qemu import Drive, Machine
from tests.support.installers.vm_install import (
    SITE,
    TARGET,
    RootHash,
    check_first_start,
    machine_spec,
    public,
)

pytestmark = pytest.mark.install


def test_from_the_key_to_ssh(tmp_path: Path) -> None:
    folder = Path(os.environ.get("B2CT_TEST_KEEP") or tmp_path)
    key = folder / "id"
    key.unlink(missing_ok=True)
    subprocess.run(
        ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "t", "-f", key], check=True
    )
    # The installed machine takes its packages from the same place.
    with archive() as mirror:
        sha256 = install(folder, mirror, key)
        check_first_start(folder, key, sha256)


def install(folder: Path, mirror: Archive, key: Path) -> str:
    """Install on ``right.img`` from a key of the site; give the preseed's SHA256."""
    wrong = blank_disk(folder / "wrong.img", 16)
    right = blank_disk(folder / "right.img", 16)
    with SystemLog(folder / "syslog") as log:
        site = SITE.replace("{mirror}", mirror.address).replace("{ssh_key}", public(key))
        # Guests need no protection from each other's caches here, and are faster without.
        arguments = f"mitigations=off {log.arguments}"
        made = lab_key(folder, site, RootHash(), mirror, arguments, own_authorities=True)
        before = digest(made.image), digest(wrong)
        drives = (
            Drive(made.image, "usb", boot=True, serial="KEY01", keep_writes=True),
            Drive(wrong, "virtio", serial="WRONG01", keep_writes=True),
            Drive(right, "virtio", serial=TARGET, keep_writes=True),
        )
        with Machine(machine_spec("install", drives, None), folder) as machine:
            machine.wait_for(r"b2ct: installing on vdb ", limit_s=3600)
            machine.wait_for(r"b2ct: server1 is installed", limit_s=4 * 3600)
            machine.wait_for(r"b2ct: server1 is ready", limit_s=900)
            machine.wait_exit(limit_s=900)
    print(f"\ninstallation: {machine.wall_s / 60:.1f} min, {machine.cpu_s / 60:.1f} CPU min")
    print(f"components that the mirror lacks were supplied: {made.supplied}")
    assert (digest(made.image), digest(wrong)) == before, "the key or the other disk was changed"
    group = read_volume_group(right, gpt(right)[2].start * 512)
    assert set(group.tags) == {"b2ct-site-lab", f"b2ct-kickstart-{made.rendered.sha256[:16]}"}
    return made.rendered.sha256
