"""The scenarios' containers start on a fresh host with cgroup v2, inside a container like Docker's.

The VM boots the host's kernel package and sees the host's files read-only, so it needs no image.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.lab.qemu import QEMU_PROGRAM, SPEEDUP_ARGUMENTS
from tests.containers.places import ROOT
from tests.support.media.initrd import cpio_newc, kernel_image

pytestmark = pytest.mark.lab

GUEST_FILES = Path(__file__).with_name("cgroup_v2")
MODULES = ("virtio_pci", "9pnet_virtio", "9p", "overlay")


def build_initrd() -> bytes:
    """Return an initrd with BusyBox, the guest's scripts and the kernel modules for 9p."""
    release = kernel_image().name.removeprefix("vmlinuz-")
    modprobe = ["/sbin/modprobe", "--all", "--show-depends", f"--set-version={release}", *MODULES]
    lines = subprocess.check_output(modprobe, text=True).splitlines()
    modules = dict.fromkeys(Path(line.split()[1]) for line in lines if line.startswith("insmod"))
    files: dict[str, bytes | str | None] = {
        "bin": None,
        "bin/busybox": Path("/bin/busybox").read_bytes(),
        "init": (GUEST_FILES / "init.sh").read_bytes(),
        "job.sh": (GUEST_FILES / "job.sh").read_bytes(),
        "paths": f"{ROOT}\n{sys.executable}\n".encode(),
        "modules": None,
    }
    for index, module in enumerate(modules):
        files[f"modules/{index:02}-{module.name}"] = module.read_bytes()
    return cpio_newc(files)


@pytest.fixture(scope="module")
def console_output(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Boot the VM, which runs cgroup_v2/job.sh, and return its console output."""
    initrd_file = tmp_path_factory.mktemp("cgroup-v2") / "initrd"
    initrd_file.write_bytes(build_initrd())
    kernel_line = [
        "console=ttyS0",
        "quiet",
        "panic=-1",
        "mitigations=off",
        *SPEEDUP_ARGUMENTS["tcg"],
    ]
    argv = [
        QEMU_PROGRAM, "-nodefaults", "-display", "none", "-no-reboot", "-m", "1024",
        "-serial", f"file:{initrd_file.with_name('console')}", "-device", "virtio-rng-pci",
        "-kernel", kernel_image(), "-initrd", initrd_file, "-append", " ".join(kernel_line),
        "-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap",
    ]  # fmt: skip
    subprocess.run(argv, stdin=subprocess.DEVNULL, check=True, timeout=3600)
    return initrd_file.with_name("console").read_text(errors="replace")


def test_systemd_runs_a_service_in_a_container(console_output: str) -> None:
    """A VM with cgroup v2 starts a scenario's container, and prints the service's cgroup.

    The root cgroup must stay a plain "domain": Podman's controllers could make it "domain
    threaded", which breaks systemd.
    """
    assert "service: 0::/system.slice/probe.service\n" in console_output, console_output
    assert "root cgroup: domain\n" in console_output, console_output


def test_br_netfilter_module_is_loaded_on_demand(console_output: str) -> None:
    """The VM prints whether the module was loaded before and after ``load_bridge_filter``."""
    assert "br_netfilter: False True\n" in console_output, console_output
