"""A full unattended Debian installation from b2ct's USB key, up to an SSH login.

It takes tens of minutes in emulation, so it is a separate tier (``make install-test``), and prints
its duration at the end. ``B2CT_TEST_KEEP=FOLDER`` keeps the disks and logs in that folder.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from tests.boot.archive import ProxyArchive
from tests.boot.diskview import gpt
from tests.boot.installer import (
    SystemLog,
    blank_disk,
    build_site_usb_key,
    proxy_archive,
    read_volume_group,
    sparse_file_digest,
)
from tests.boot.qemu import Drive, QemuVm
from tests.support.installers.vm_install import (
    SITE,
    TARGET_SERIAL,
    RootHash,
    check_first_boot,
    read_public_key,
    server_spec,
)

pytestmark = pytest.mark.install


def test_usb_key_installs_debian_and_server_accepts_ssh_login(tmp_path: Path) -> None:
    folder = Path(os.environ.get("B2CT_TEST_KEEP") or tmp_path)
    ssh_key = folder / "id"
    ssh_key.unlink(missing_ok=True)
    subprocess.run(
        ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "t", "-f", ssh_key], check=True
    )
    # The archive keeps running, because the installed system uses it as its mirror too.
    with proxy_archive() as mirror:
        preseed_sha256 = install(folder, mirror, ssh_key)
        check_first_boot(folder, ssh_key, preseed_sha256)


def install(folder: Path, mirror: ProxyArchive, ssh_key: Path) -> str:
    """Build the site's USB key and install on ``right.img``; return the preseed's SHA256.

    Assert that the USB key and a decoy disk stay unchanged, and that the new volume group is tagged
    with the site and the preseed.
    """
    decoy_disk = blank_disk(folder / "wrong.img", 16)
    target_disk = blank_disk(folder / "right.img", 16)
    with SystemLog(folder / "syslog") as log:
        site_text = SITE.replace("{mirror}", mirror.address).replace(
            "{ssh_key}", read_public_key(ssh_key)
        )
        # These guests need no CPU vulnerability mitigations, and run faster without them.
        arguments = f"mitigations=off {log.arguments}"
        usb_key = build_site_usb_key(
            folder, site_text, RootHash(), mirror, arguments, with_local_cas=True
        )
        digests_before = sparse_file_digest(usb_key.image), sparse_file_digest(decoy_disk)
        drives = (
            Drive(usb_key.image, "usb", boot=True, serial="KEY01", keep_writes=True),
            Drive(decoy_disk, "virtio", serial="WRONG01", keep_writes=True),
            Drive(target_disk, "virtio", serial=TARGET_SERIAL, keep_writes=True),
        )
        with QemuVm(server_spec("install", drives, None), folder) as vm:
            vm.wait_for(r"b2ct: installing on vdb ", limit_s=3600)
            vm.wait_for(r"b2ct: server1 is installed", limit_s=4 * 3600)
            vm.wait_for(r"b2ct: server1 is ready", limit_s=900)
            vm.wait_exit(limit_s=900)
    print(f"\ninstallation: {vm.wall_s / 60:.1f} min, {vm.cpu_s / 60:.1f} CPU min")
    print(f"components that the mirror lacks were supplied: {usb_key.supplied}")
    assert (sparse_file_digest(usb_key.image), sparse_file_digest(decoy_disk)) == digests_before, (
        "the key or the other disk was changed"
    )
    group = read_volume_group(target_disk, gpt(target_disk)[2].start * 512)
    assert set(group.tags) == {"b2ct-site-lab", f"b2ct-kickstart-{usb_key.rendered.sha256[:16]}"}
    return usb_key.rendered.sha256
