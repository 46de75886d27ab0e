"""Every installer stops before it erases a server that would fail the precheck, or not boot."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from b2ct.load import load_site
from b2ct.model import Kind, Site
from b2ct.render import NoHashes, render_node, render_site
from tests.support.doubles.fake_server import SHELLS, FakeServer, script
from tests.support.installers.cases import rendered
from tests.support.installers.debian_installer import Installer, node1
from tests.support.installers.fixtures import EXAMPLE
from tests.support.installers.image_step import installer, preseed  # noqa: F401 - fixtures
from tests.support.installers.known_servers import control1, stopped
from tests.support.waiting import until

FOUR_K = {"queue/logical_block_size": "4096"}
NO_VIRTUALIZATION = "fpu svm_lock sse2"


def hardware(machine: FakeServer, memory_mb: int = 8000, flags: str = "fpu vmx sse2") -> None:
    machine.write("proc/meminfo", f"MemTotal: {memory_mb * 1024:>12} kB\nMemFree: 9 kB\n")
    machine.write("proc/cpuinfo", f"processor\t: 0\nflags\t\t: {flags}\nbugs\t\t: spectre_v1\n")


def has_ended(machine: FakeServer) -> bool:
    return machine.process.poll() is not None or "Press Enter to leave" in machine.log()


def refused(machine: FakeServer, console, *texts: str) -> None:
    until("the script stops or ends", lambda: has_ended(machine))
    assert machine.process.poll() is None, machine.log()
    stopped(machine, console, "No disk has been changed", *texts)
    assert "sfdisk" not in machine.calls() and "debconf-set-selections" not in machine.calls()


@pytest.fixture
def console(machine):
    machine.cmdline("console=ttyS0")
    return machine.console("ttyS0")


def example_with(folder: Path, files: dict[str, str]) -> Site:
    shutil.copy(EXAMPLE, folder)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return load_site(folder)


@pytest.mark.parametrize("shell", SHELLS)
def test_a_kickstart_names_all_that_a_hypervisor_lacks(machine, console, site_ks, shell):
    node1(machine)
    machine.disk("nvme0n1", 894)
    hardware(machine, 3499, NO_VIRTUALIZATION)
    machine.start(script(site_ks, "%pre"), shell)
    refused(machine, console, "3499 MiB of memory, 3500 MiB are needed", "VT-x or AMD-V")


@pytest.mark.parametrize("flags", ["fpu vmx sse2", "fpu svm"])
def test_the_least_that_the_precheck_takes_is_enough(machine, site_ks, flags):
    node1(machine)
    machine.disk("nvme0n1", 894)
    hardware(machine, 3500, flags)
    machine.start(script(site_ks, "%pre"), "busybox")
    assert machine.finish() == 0, machine.log()


def test_a_control_node_needs_no_virtualization(machine, node_ks):
    control1(machine)
    machine.disk("sda", 447)
    hardware(machine, flags=NO_VIRTUALIZATION)
    machine.start(script(node_ks, "%pre"))
    assert machine.finish() == 0, machine.log()


def test_a_release_that_is_never_deployed_has_no_requirements(machine):
    control1(machine)
    machine.disk("sda", 447)
    hardware(machine, 800)
    machine.installer = "el7"
    machine.start(script(rendered("centos-7", Kind.CONTROL), "%pre"))
    assert machine.finish() == 0, machine.log()


@pytest.mark.parametrize("way", ["variables", "kernel arguments"])
def test_the_requirements_can_be_relaxed(machine, tmp_path, way):
    files = {
        "group_vars/hypervisor.yml": "precheck_virtualization: false",
        "host_vars/node1.yml": "precheck_memory_mb: 1000",
    }
    site = example_with(tmp_path, files if way == "variables" else {})
    if way == "kernel arguments":
        machine.cmdline("b2ct.precheck_memory_mb=1000 b2ct.precheck_virtualization=false")
    node1(machine)
    machine.disk("nvme0n1", 894)
    hardware(machine, 1000, NO_VIRTUALIZATION)
    narrowed = site.narrowed(["node1"])
    machine.start(script(render_node(narrowed, site.resolved["node1"], NoHashes()), "%pre"))
    assert machine.finish() == 0, machine.log()


def test_a_mistyped_kernel_argument_relaxes_nothing(machine, console, site_ks):
    machine.cmdline("console=ttyS0 b2ct.precheck_memory_mb=1G")
    node1(machine)
    hardware(machine, 1000)
    machine.start(script(site_ks, "%pre"))
    refused(machine, console, "b2ct.precheck_memory_mb=1G is not a number")


def test_an_unknown_server_must_fit_the_role_that_is_chosen(machine, console, tmp_path):
    site = example_with(tmp_path, {"group_vars/el.yml": "precheck_memory_mb: 5000"})
    machine.nic("eno1", "aa:00:00:00:00:09")
    machine.key()
    machine.disk("sda", 894)
    hardware(machine, 4000, NO_VIRTUALIZATION)
    kickstart = render_site(site, site.resolved["node1"].release, NoHashes())
    machine.start(script(kickstart, "%pre"))
    console.expect.expect_exact("Number [2]:")
    console.expect.send("1\n")
    refused(machine, console, "4000 MiB of memory, 5000 MiB are needed")
    assert "VT-x" not in machine.log()
    assert machine.records(), "b2ct discover still learns of it"


@pytest.mark.parametrize("step", ["early", "image"])
@pytest.mark.usefixtures("installer")
def test_debian_checks_the_hardware(machine, console, preseed, step):  # noqa: F811 - a fixture
    machine.disk("nvme0n1", 894)
    hardware(machine, 2000, NO_VIRTUALIZATION)
    Installer(machine, preseed, "bash").start(step)
    refused(machine, console, "2000 MiB of memory", "VT-x or AMD-V")


def test_bios_cannot_boot_from_sectors_of_4096_bytes(machine, console, node_ks):
    control1(machine)
    machine.disk("sda", 447, attributes=FOUR_K)
    machine.start(script(node_ks, "%pre"))
    refused(machine, console, "sda has sectors of 4096 bytes", "UEFI", "512 bytes")


def test_uefi_can(machine, node_ks):
    control1(machine)
    (machine.root / "sys/firmware/efi").mkdir(parents=True)
    machine.disk("sda", 447, attributes=FOUR_K)
    machine.start(script(node_ks, "%pre"))
    assert machine.finish() == 0, machine.log()


@pytest.mark.parametrize("four_k", ["sdb", "sdc"])
def test_bios_boots_from_each_half_of_a_mirror_but_from_no_data_disk(machine, console, raw, four_k):
    raw["nodes"]["control1"] |= {
        "disk": {"raid": 1, "members": [{"serial": "sda"}, {"serial": "sdb"}]},
        "disks": {"data": {"serial": "sdc"}},
    }
    raw["nodes"]["control1"]["volumes"] = {
        "root": {"size": "40GiB", "mount": "/"},
        "more": {"size": "rest", "mount": "/srv", "disk": "data"},
    }
    site = Site.model_validate(raw)
    control1(machine)
    for name in ("sda", "sdb", "sdc"):
        machine.disk(name, 447, serial=name, attributes=FOUR_K if name == four_k else {})
    machine.start(script(render_node(site, site.resolved["control1"], NoHashes()), "%pre"))
    if four_k == "sdb":
        refused(machine, console, "sdb has sectors of 4096 bytes")
    else:
        assert machine.finish() == 0, machine.log()


@pytest.mark.parametrize("step", ["disk", "image"])
@pytest.mark.usefixtures("installer")
def test_debian_checks_the_sectors(machine, console, preseed, step):  # noqa: F811 - a fixture
    machine.disk("nvme0n1", 894, attributes=FOUR_K)
    debian = Installer(machine, preseed, "bash")
    if step == "disk":
        debian.act("early")
    debian.start(step)
    refused(machine, console, "nvme0n1 has sectors of 4096 bytes")


def test_the_disk_of_an_unknown_server_must_boot_too(machine, console, raw):
    raw["install"]["ask"] = ["hostname"]
    site = Site.model_validate(raw)
    machine.nic("eno1", "aa:00:00:00:00:09")
    machine.key()
    machine.disk("sda", 894, attributes=FOUR_K)
    kickstart = render_site(site, site.resolved["node1"].release, NoHashes())
    machine.start(script(kickstart, "%pre"))
    console.expect.expect_exact("Host name")
    console.expect.send("\n")
    refused(machine, console, "sda has sectors of 4096 bytes")
