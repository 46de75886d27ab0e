"""Test that every installer refuses a server that would fail the precheck or could not boot."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from b2ct.load import load_site
from b2ct.load.vault import Secrets
from b2ct.model import Kind, Site
from b2ct.render import render_node, render_site
from tests.support.doubles.fake_server import SHELLS, FakeServer, script
from tests.support.installers.cases import rendered_kickstart
from tests.support.installers.debian_installer import FakeDebianInstaller, set_up_node1
from tests.support.installers.fixtures import EXAMPLE
from tests.support.installers.image_step import installer, preseed  # noqa: F401 - fixtures
from tests.support.installers.known_servers import assert_script_stops, set_up_control1
from tests.support.waiting import until

SECTORS_4K = {"queue/logical_block_size": "4096"}
FLAGS_WITHOUT_VIRT = "fpu svm_lock sse2"


def set_memory_and_cpu(
    server: FakeServer, memory_mb: int = 8000, flags: str = "fpu vmx sse2"
) -> None:
    server.write("proc/meminfo", f"MemTotal: {memory_mb * 1024:>12} kB\nMemFree: 9 kB\n")
    server.write("proc/cpuinfo", f"processor\t: 0\nflags\t\t: {flags}\nbugs\t\t: spectre_v1\n")


def has_exited_or_refused(server: FakeServer) -> bool:
    return server.process.poll() is not None or "Press Enter to leave" in server.log()


def assert_refused(server: FakeServer, console, *texts: str) -> None:
    """Assert that the installer stopped with these messages before it changed any disk."""
    until("the script stops or ends", lambda: has_exited_or_refused(server))
    assert server.process.poll() is None, server.log()
    assert_script_stops(server, console, "No disk has been changed", *texts)
    assert "sfdisk" not in server.calls() and "debconf-set-selections" not in server.calls()


@pytest.fixture
def console(fake_server):
    fake_server.cmdline("console=ttyS0")
    return fake_server.console("ttyS0")


def example_site_with(folder: Path, files: dict[str, str]) -> Site:
    """Load a copy of the example site with these extra files (path: text)."""
    shutil.copy(EXAMPLE, folder)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return load_site(folder)


@pytest.mark.parametrize("shell", SHELLS)
def test_hypervisor_refusal_lists_every_unmet_requirement(fake_server, console, site_ks, shell):
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    set_memory_and_cpu(fake_server, 3499, FLAGS_WITHOUT_VIRT)
    fake_server.start(script(site_ks, "%pre"), shell)
    assert_refused(fake_server, console, "3499 MiB of memory, 3500 MiB are needed", "VT-x or AMD-V")


@pytest.mark.parametrize("flags", ["fpu vmx sse2", "fpu svm"])
def test_hypervisor_with_exactly_minimum_memory_is_accepted(fake_server, site_ks, flags):
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    set_memory_and_cpu(fake_server, 3500, flags)
    fake_server.start(script(site_ks, "%pre"), "busybox")
    assert fake_server.finish() == 0, fake_server.log()


def test_a_control_node_needs_no_virtualization(fake_server, node_ks):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    set_memory_and_cpu(fake_server, flags=FLAGS_WITHOUT_VIRT)
    fake_server.start(script(node_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


def test_install_only_release_has_no_hardware_requirements(fake_server):
    """b2ct installs CentOS 7 but deploys no cloud on it, so even 800 MiB is enough."""
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    set_memory_and_cpu(fake_server, 800)
    fake_server.installer = "el7"
    fake_server.start(script(rendered_kickstart("centos-7", Kind.CONTROL), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


@pytest.mark.parametrize("relaxed_by", ["variables", "kernel arguments"])
def test_variables_or_kernel_arguments_relax_requirements(fake_server, tmp_path, relaxed_by):
    """node1 has 1000 MiB and no virtualization, which the default precheck would refuse."""
    files = {
        "group_vars/hypervisor.yml": "precheck_virtualization: false",
        "host_vars/node1.yml": "precheck_memory_mb: 1000",
    }
    site = example_site_with(tmp_path, files if relaxed_by == "variables" else {})
    if relaxed_by == "kernel arguments":
        fake_server.cmdline("b2ct.precheck_memory_mb=1000 b2ct.precheck_virtualization=false")
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    set_memory_and_cpu(fake_server, 1000, FLAGS_WITHOUT_VIRT)
    narrowed = site.narrowed(["node1"])
    fake_server.start(
        script(render_node(narrowed, site.resolved["node1"], Secrets("site")), "%pre")
    )
    assert fake_server.finish() == 0, fake_server.log()


def test_non_numeric_memory_kernel_argument_is_refused(fake_server, console, site_ks):
    fake_server.cmdline("console=ttyS0 b2ct.precheck_memory_mb=1G")
    set_up_node1(fake_server)
    set_memory_and_cpu(fake_server, 1000)
    fake_server.start(script(site_ks, "%pre"))
    assert_refused(fake_server, console, "b2ct.precheck_memory_mb=1G is not a number")


def test_unknown_server_must_meet_requirements_of_chosen_role(fake_server, console, tmp_path):
    """Answer 1 chooses the role control, which needs the memory but no virtualization."""
    site = example_site_with(tmp_path, {"group_vars/el.yml": "precheck_memory_mb: 5000"})
    fake_server.nic("eno1", "aa:00:00:00:00:09")
    fake_server.key()
    fake_server.disk("sda", 894)
    set_memory_and_cpu(fake_server, 4000, FLAGS_WITHOUT_VIRT)
    kickstart = render_site(site, site.resolved["node1"].release, Secrets("site"))
    fake_server.start(script(kickstart, "%pre"))
    console.expect.expect_exact("Number [2]:")
    console.expect.send("1\n")
    assert_refused(fake_server, console, "4000 MiB of memory, 5000 MiB are needed")
    assert "VT-x" not in fake_server.log()
    assert fake_server.records(), "b2ct discover still learns of it"


@pytest.mark.parametrize("step", ["early", "image"])
@pytest.mark.usefixtures("installer")
def test_debian_refuses_too_little_memory_and_no_virtualization(
    fake_server,
    console,
    preseed,  # noqa: F811 - a fixture
    step,
):
    fake_server.disk("nvme0n1", 894)
    set_memory_and_cpu(fake_server, 2000, FLAGS_WITHOUT_VIRT)
    FakeDebianInstaller(fake_server, preseed, "bash").start(step)
    assert_refused(fake_server, console, "2000 MiB of memory", "VT-x or AMD-V")


def test_bios_cannot_boot_from_sectors_of_4096_bytes(fake_server, console, node_ks):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, attributes=SECTORS_4K)
    fake_server.start(script(node_ks, "%pre"))
    assert_refused(fake_server, console, "sda has sectors of 4096 bytes", "UEFI", "512 bytes")


def test_uefi_can_boot_from_sectors_of_4096_bytes(fake_server, node_ks):
    set_up_control1(fake_server)
    (fake_server.root / "sys/firmware/efi").mkdir(parents=True)
    fake_server.disk("sda", 447, attributes=SECTORS_4K)
    fake_server.start(script(node_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


@pytest.mark.parametrize("disk_with_4k", ["sdb", "sdc"])
def test_bios_refuses_4k_sectors_on_mirror_but_not_on_data_disk(
    fake_server, console, site_data, disk_with_4k
):
    """The BIOS must be able to boot from sdb, a system mirror member, but not from sdc."""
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
        fake_server.disk(
            name, 447, serial=name, attributes=SECTORS_4K if name == disk_with_4k else {}
        )
    fake_server.start(script(render_node(site, site.resolved["control1"], Secrets("site")), "%pre"))
    if disk_with_4k == "sdb":
        assert_refused(fake_server, console, "sdb has sectors of 4096 bytes")
    else:
        assert fake_server.finish() == 0, fake_server.log()


@pytest.mark.parametrize("step", ["disk", "image"])
@pytest.mark.usefixtures("installer")
def test_debian_refuses_4k_sectors_under_bios(fake_server, console, preseed, step):  # noqa: F811 - a fixture
    fake_server.disk("nvme0n1", 894, attributes=SECTORS_4K)
    debian = FakeDebianInstaller(fake_server, preseed, "bash")
    if step == "disk":
        debian.run_step("early")
    debian.start(step)
    assert_refused(fake_server, console, "nvme0n1 has sectors of 4096 bytes")


def test_unknown_server_with_4k_sectors_is_refused_under_bios(fake_server, console, site_data):
    site_data["install"]["ask"] = ["hostname"]
    site = Site.model_validate(site_data)
    fake_server.nic("eno1", "aa:00:00:00:00:09")
    fake_server.key()
    fake_server.disk("sda", 894, attributes=SECTORS_4K)
    kickstart = render_site(site, site.resolved["node1"].release, Secrets("site"))
    fake_server.start(script(kickstart, "%pre"))
    console.expect.expect_exact("Host name")
    console.expect.send("\n")
    assert_refused(fake_server, console, "sda has sectors of 4096 bytes")
