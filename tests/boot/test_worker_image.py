"""A virtual worker starts from its image with OpenNebula's context, up to a login over ssh.

The CVMFS client in it is the tests' own package (``tests/cvmfs``): the vendor's cannot be reached.
"""

from __future__ import annotations

import json
import subprocess
import threading
import time
from functools import partial
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.image.archive import ThirdPartyRepo
from b2ct.image.workers import cvmfs
from b2ct.image.workers.debian import worker_image
from b2ct.load import load_site
from b2ct.model import Release, Site
from b2ct.vendor.signature import extract_key
from tests.boot.qemu import Drive, Firmware, Network, QemuVm, VmSpec, free_port
from tests.boot.ssh import Ssh
from tests.containers.vendor import QuietFileHandler
from tests.cvmfs import build as packages
from tests.support.installers.image_install import IMAGE_STORE
from tests.support.installers.worker_boot import ADDRESS, MAC, make_context_iso

pytestmark = [pytest.mark.boot, pytest.mark.install]

EXAMPLE = Path(__file__).resolve().parents[2] / "inventories/example"


@pytest.fixture(scope="module")
def image():
    """Build the image of the example site's workers by the command."""
    folder = packages.build() / "repo"
    signer = packages.VENDOR
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(QuietFileHandler, directory=folder))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    address = f"http://127.0.0.1:{server.server_address[1]}/apt"
    signing = (signer.folder / signer.key_file).read_bytes()
    keyring = extract_key(signing, signer.fingerprint, "the tests' key")

    def read_vendor(site: Site, release: Release) -> tuple[ThirdPartyRepo, bytes]:
        suite = f"{release.suite}-prod"
        state = (folder / f"apt/dists/{suite}/InRelease").read_bytes()
        return ThirdPartyRepo("cernvm", address, suite, keyring), state

    with server, pytest.MonkeyPatch.context() as patch:
        patch.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
        patch.setenv("no_proxy", "127.0.0.1")
        patch.setattr(cvmfs, "read_apt_repository", read_vendor)
        begin = time.monotonic()
        done = CliRunner().invoke(main, ["image", "build", str(EXAMPLE), "--worker", "--json"])
        server.shutdown()
        assert done.exit_code == 0, done.output
        (built,) = json.loads(done.stdout)
        print(f"\nimage: {built['size'] / 1e6:.0f} MB, {time.monotonic() - begin:.0f} s")
        return worker_image(load_site(EXAMPLE))


@pytest.fixture(scope="module")
def ssh_key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    key = tmp_path_factory.mktemp("ssh") / "id"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    return key


def machine(folder: Path, image, ssh_key: Path, firmware: Firmware, port: int) -> QemuVm:
    """Return a machine with a disk of 6 GiB above the image."""
    disk = folder / "disk.qcow2"
    made = [
        "qemu-img",
        "create",
        "-q",
        "-f",
        "qcow2",
        "-F",
        "qcow2",
        "-b",
        image.system,
        disk,
        "6G",
    ]
    subprocess.run(made, check=True)
    drives = (
        Drive(disk, "virtio", boot=True, format="qcow2", keep_writes=True),
        Drive(make_context_iso(folder, ssh_key), "ahci-cd"),
    )
    card = Network(restrict=True, forwards=((port, 22),), mac=MAC, address=ADDRESS)
    return QemuVm(
        VmSpec(
            "worker", firmware=firmware, drives=drives, networks=(card,), memory_mib=1024, cpus=2
        ),
        folder,
    )


def test_a_worker_with_opennebulas_context(tmp_path: Path, image, ssh_key: Path) -> None:
    port = free_port()
    ssh = Ssh(ssh_key, port, "debian")
    begin = time.monotonic()
    with machine(tmp_path, image, ssh_key, "bios", port) as worker:
        worker.wait_for(r"worker-7 login:", limit_s=900)
        login_s = time.monotonic() - begin
        ssh.wait(worker, 300)
        ssh.run("cloud-init status --wait", check=False)
        print(f"\nlogin after {login_s:.0f} s; {ssh.run('systemd-analyze time')}")
        assert ssh.run("systemctl --failed --no-legend --plain") == ""
        assert ssh.run("hostname") == "worker-7"
        assert ssh.run("cat /var/lib/pilot; sudo cat /var/lib/ran-as") == "from the user dataroot"
        # The root file system has grown, and the cache leaves half of it to the jobs.
        size = int(ssh.run("df -m --output=size / | tail -n 1"))
        assert size > 5500
        settings = dict(
            line.split("=", 1)
            for line in ssh.run("cvmfs_config showconfig belle.cern.ch").splitlines()
        )
        assert settings["CVMFS_HTTP_PROXY"] == "http://10.20.0.31:3128;DIRECT"
        assert "belle.cern.ch" in settings["CVMFS_REPOSITORIES"].split(",")
        assert int(settings["CVMFS_QUOTA_LIMIT"]) == size // 2
        assert ssh.run("findmnt -n -o FSTYPE /cvmfs") == "autofs"
        # Apptainer comes from CVMFS, and needs what an ordinary user may do here.
        assert ssh.run("unshare --user --map-root-user id -u") == "0"
        assert (
            ssh.run("command -v cc gcc cpp; resolvectl dns | grep -c 10.0.2.3", check=False)[2:]
            == "1\n"
        )
        ssh.run("sudo systemctl poweroff", check=False)
        worker.wait_exit(limit_s=120)


def test_a_worker_with_secure_boot(tmp_path: Path, image, ssh_key: Path) -> None:
    with machine(tmp_path, image, ssh_key, "uefi-secure", free_port()) as worker:
        worker.wait_for(r"secureboot: Secure boot enabled", limit_s=600)
        worker.wait_for(r"worker-7 login:", limit_s=900)
