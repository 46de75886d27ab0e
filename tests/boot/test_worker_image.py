"""Boot a worker VM from its image with an OpenNebula context, and log in over SSH.

The image's CVMFS client is a test package (``tests/cvmfs``), as the upstream repository is
unreachable.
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
from b2ct.downloads.signature import extract_key
from b2ct.image.archive import ThirdPartyRepo
from b2ct.image.workers import cvmfs
from b2ct.image.workers.debian import worker_image
from b2ct.load import load_site
from b2ct.model import Release, Site
from tests.boot.qemu import Drive, Firmware, Network, QemuVm, VmSpec, free_port
from tests.boot.ssh import Ssh
from tests.containers.vendor import QuietFileHandler
from tests.cvmfs import build as packages
from tests.support.installers.image_install import IMAGE_STORE
from tests.support.installers.worker_boot import ADDRESS, MAC, make_context_iso

pytestmark = [pytest.mark.boot, pytest.mark.install]

EXAMPLE = Path(__file__).resolve().parents[2] / "inventories/example"


@pytest.fixture(scope="module")
def built_image():
    """Build the example site's worker image with the CLI, using a local CVMFS repository."""
    repo_dir = packages.build() / "repo"
    signer = packages.VENDOR
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(QuietFileHandler, directory=repo_dir))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    repo_url = f"http://127.0.0.1:{server.server_address[1]}/apt"
    public_key = (signer.folder / signer.key_file).read_bytes()
    keyring = extract_key(public_key, signer.fingerprint, "the tests' key")

    def read_vendor(site: Site, release: Release) -> tuple[ThirdPartyRepo, bytes]:
        suite = f"{release.suite}-prod"
        in_release = (repo_dir / f"apt/dists/{suite}/InRelease").read_bytes()
        return ThirdPartyRepo("cernvm", repo_url, suite, keyring), in_release

    with server, pytest.MonkeyPatch.context() as patch:
        patch.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
        patch.setenv("no_proxy", "127.0.0.1")
        patch.setattr(cvmfs, "read_apt_repository", read_vendor)
        started_at = time.monotonic()
        result = CliRunner().invoke(main, ["image", "build", str(EXAMPLE), "--worker", "--json"])
        server.shutdown()
        assert result.exit_code == 0, result.output
        (image_info,) = json.loads(result.stdout)
        print(f"\nimage: {image_info['size'] / 1e6:.0f} MB, {time.monotonic() - started_at:.0f} s")
        return worker_image(load_site(EXAMPLE))


@pytest.fixture(scope="module")
def ssh_key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    key = tmp_path_factory.mktemp("ssh") / "id"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    return key


def worker_vm(folder: Path, image, ssh_key: Path, firmware: Firmware, ssh_port: int) -> QemuVm:
    """Return a worker VM whose disk is a 6 GiB overlay on the image."""
    disk = folder / "disk.qcow2"
    create_overlay = [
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
    subprocess.run(create_overlay, check=True)
    drives = (
        Drive(disk, "virtio", boot=True, format="qcow2", keep_writes=True),
        Drive(make_context_iso(folder, ssh_key), "ahci-cd"),
    )
    nic = Network(restrict=True, forwards=((ssh_port, 22),), mac=MAC, address=ADDRESS)
    return QemuVm(
        VmSpec(
            "worker", firmware=firmware, drives=drives, networks=(nic,), memory_mib=1024, cpus=2
        ),
        folder,
    )


def test_worker_applies_opennebula_context_and_configures_cvmfs(
    tmp_path: Path, built_image, ssh_key: Path
) -> None:
    """The context ISO sets the hostname, the DNS server and user data that runs as root.

    The user data writes the files ``pilot`` and ``ran-as``. The image must have no C compiler. With
    ``check=False``, the output starts with the exit code, which ``[2:]`` drops.
    """
    port = free_port()
    ssh = Ssh(ssh_key, port, "debian")
    started_at = time.monotonic()
    with worker_vm(tmp_path, built_image, ssh_key, "bios", port) as worker:
        worker.wait_for(r"worker-7 login:", limit_s=900)
        login_s = time.monotonic() - started_at
        ssh.wait(worker, 300)
        ssh.run("cloud-init status --wait", check=False)
        print(f"\nlogin after {login_s:.0f} s; {ssh.run('systemd-analyze time')}")
        assert ssh.run("systemctl --failed --no-legend --plain") == ""
        assert ssh.run("hostname") == "worker-7"
        assert ssh.run("cat /var/lib/pilot; sudo cat /var/lib/ran-as") == "from the user dataroot"
        # The root file system has grown, and the cache leaves half of it to the jobs.
        root_size_mib = int(ssh.run("df -m --output=size / | tail -n 1"))
        assert root_size_mib > 5500
        settings = dict(
            line.split("=", 1)
            for line in ssh.run("cvmfs_config showconfig belle.cern.ch").splitlines()
        )
        assert settings["CVMFS_HTTP_PROXY"] == "http://10.20.0.31:3128;DIRECT"
        assert "belle.cern.ch" in settings["CVMFS_REPOSITORIES"].split(",")
        assert int(settings["CVMFS_QUOTA_LIMIT"]) == root_size_mib // 2
        assert ssh.run("findmnt -n -o FSTYPE /cvmfs") == "autofs"
        # Apptainer comes from CVMFS and needs unprivileged user namespaces.
        assert ssh.run("unshare --user --map-root-user id -u") == "0"
        assert (
            ssh.run("command -v cc gcc cpp; resolvectl dns | grep -c 10.0.2.3", check=False)[2:]
            == "1\n"
        )
        ssh.run("sudo systemctl poweroff", check=False)
        worker.wait_exit(limit_s=120)


def test_worker_reaches_login_prompt_under_secure_boot(
    tmp_path: Path, built_image, ssh_key: Path
) -> None:
    with worker_vm(tmp_path, built_image, ssh_key, "uefi-secure", free_port()) as worker:
        worker.wait_for(r"secureboot: Secure boot enabled", limit_s=600)
        worker.wait_for(r"worker-7 login:", limit_s=900)
