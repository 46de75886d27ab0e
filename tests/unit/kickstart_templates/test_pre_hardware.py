"""Every installer stops before it erases a server that would fail the precheck, or not boot."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from b2ct.load import load_site
from b2ct.model import Kind, Site
from b2ct.render import NoHashes, render_node, render_site
from tests.support.doubles.fake_server import SHELLS, FakeServer, script
from tests.support.installers.cases import rendered_kickstart
from tests.support.installers.debian_installer import FakeDebianInstaller, set_up_node1
from tests.support.installers.fixtures import EXAMPLE
from tests.support.installers.image_step import installer, preseed  # noqa: F401 - fixtures
from tests.support.installers.known_servers import assert_script_stops, set_up_control1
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
    assert_script_stops(machine, console, "No disk has been changed", *texts)
    assert "sfdisk" not in machine.calls() and "debconf-set-selections" not in machine.calls()


@pytest.fixture
def console(fake_server):
    fake_server.cmdline("console=ttyS0")
    return fake_server.console("ttyS0")


def example_with(folder: Path, files: dict[str, str]) -> Site:
    shutil.copy(EXAMPLE, folder)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return load_site(folder)


@pytest.mark.parametrize("shell", SHELLS)
def test_a_kickstart_names_all_that_a_hypervisor_lacks(fake_server, console, site_ks, shell):
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    hardware(fake_server, 3499, NO_VIRTUALIZATION)
    fake_server.start(script(site_ks, "%pre"), shell)
    refused(fake_server, console, "3499 MiB of memory, 3500 MiB are needed", "VT-x or AMD-V")


@pytest.mark.parametrize("flags", ["fpu vmx sse2", "fpu svm"])
def test_the_least_that_the_precheck_takes_is_enough(fake_server, site_ks, flags):
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    hardware(fake_server, 3500, flags)
    fake_server.start(script(site_ks, "%pre"), "busybox")
    assert fake_server.finish() == 0, fake_server.log()


def test_a_control_node_needs_no_virtualization(fake_server, node_ks):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    hardware(fake_server, flags=NO_VIRTUALIZATION)
    fake_server.start(script(node_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


def test_a_release_that_is_never_deployed_has_no_requirements(fake_server):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    hardware(fake_server, 800)
    fake_server.installer = "el7"
    fake_server.start(script(rendered_kickstart("centos-7", Kind.CONTROL), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


@pytest.mark.parametrize("way", ["variables", "kernel arguments"])
def test_the_requirements_can_be_relaxed(fake_server, tmp_path, way):
    files = {
        "group_vars/hypervisor.yml": "precheck_virtualization: false",
        "host_vars/node1.yml": "precheck_memory_mb: 1000",
    }
    site = example_with(tmp_path, files if way == "variables" else {})
    if way == "kernel arguments":
        fake_server.cmdline("b2ct.precheck_memory_mb=1000 b2ct.precheck_virtualization=false")
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    hardware(fake_server, 1000, NO_VIRTUALIZATION)
    narrowed = site.narrowed(["node1"])
    fake_server.start(script(render_node(narrowed, site.resolved["node1"], NoHashes()), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


def test_a_mistyped_kernel_argument_relaxes_nothing(fake_server, console, site_ks):
    fake_server.cmdline("console=ttyS0 b2ct.precheck_memory_mb=1G")
    set_up_node1(fake_server)
    hardware(fake_server, 1000)
    fake_server.start(script(site_ks, "%pre"))
    refused(fake_server, console, "b2ct.precheck_memory_mb=1G is not a number")


def test_an_unknown_server_must_fit_the_role_that_is_chosen(fake_server, console, tmp_path):
    site = example_with(tmp_path, {"group_vars/el.yml": "precheck_memory_mb: 5000"})
    fake_server.nic("eno1", "aa:00:00:00:00:09")
    fake_server.key()
    fake_server.disk("sda", 894)
    hardware(fake_server, 4000, NO_VIRTUALIZATION)
    kickstart = render_site(site, site.resolved["node1"].release, NoHashes())
    fake_server.start(script(kickstart, "%pre"))
    console.expect.expect_exact("Number [2]:")
    console.expect.send("1\n")
    refused(fake_server, console, "4000 MiB of memory, 5000 MiB are needed")
    assert "VT-x" not in fake_server.log()
    assert fake_server.records(), "b2ct discover still learns of it"


@pytest.mark.parametrize("step", ["early", "image"])
@pytest.mark.usefixtures("installer")
def test_debian_checks_the_hardware(fake_server, console, preseed, step):  # noqa: F811 - a fixture
    fake_server.disk("nvme0n1", 894)
    hardware(fake_server, 2000, NO_VIRTUALIZATION)
    FakeDebianInstaller(fake_server, preseed, "bash").start(step)
    refused(fake_server, console, "2000 MiB of memory", "VT-x or AMD-V")


def test_bios_cannot_boot_from_sectors_of_4096_bytes(fake_server, console, node_ks):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, attributes=FOUR_K)
    fake_server.start(script(node_ks, "%pre"))
    refused(fake_server, console, "sda has sectors of 4096 bytes", "UEFI", "512 bytes")


def test_uefi_can(fake_server, node_ks):
    set_up_control1(fake_server)
    (fake_server.root / "sys/firmware/efi").mkdir(parents=True)
    fake_server.disk("sda", 447, attributes=FOUR_K)
    fake_server.start(script(node_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


@pytest.mark.parametrize("four_k", ["sdb", "sdc"])
def test_bios_boots_from_each_half_of_a_mirror_but_from_no_data_disk(
    fake_server, console, site_data, four_k
):
    site_data["nodes"]["control1"] |= {
        "disk": {"raid": 1, "members": [{"serial": "sda"}, {"serial": "sdb"}]},
        "disks": {"data": {"serial": "sdc"}},
    }
    site_data["nodes"]["control1"]["volumes"] = {
        "root": {"size": "40GiB", "mount": "/"},
        "more": {"size": "rest", "mount": "/srv", "disk": "data"},
    }
    site = Site.model_validate(site_data)
    set_up_control1(fake_server)
    for name in ("sda", "sdb", "sdc"):
        fake_server.disk(name, 447, serial=name, attributes=FOUR_K if name == four_k else {})
    fake_server.start(script(render_node(site, site.resolved["control1"], NoHashes()), "%pre"))
    if four_k == "sdb":
        refused(fake_server, console, "sdb has sectors of 4096 bytes")
    else:
        assert fake_server.finish() == 0, fake_server.log()


@pytest.mark.parametrize("step", ["disk", "image"])
@pytest.mark.usefixtures("installer")
def test_debian_checks_the_sectors(fake_server, console, preseed, step):  # noqa: F811 - a fixture
    fake_server.disk("nvme0n1", 894, attributes=FOUR_K)
    debian = FakeDebianInstaller(fake_server, preseed, "bash")
    if step == "disk":
        debian.run_step("early")
    debian.start(step)
    refused(fake_server, console, "nvme0n1 has sectors of 4096 bytes")


def test_the_disk_of_an_unknown_server_must_boot_too(fake_server, console, site_data):
    site_data["install"]["ask"] = ["hostname"]
    site = Site.model_validate(site_data)
    fake_server.nic("eno1", "aa:00:00:00:00:09")
    fake_server.key()
    fake_server.disk("sda", 894, attributes=FOUR_K)
    kickstart = render_site(site, site.resolved["node1"].release, NoHashes())
    fake_server.start(script(kickstart, "%pre"))
    console.expect.expect_exact("Host name")
    console.expect.send("\n")
    refused(fake_server, console, "sda has sectors of 4096 bytes")
