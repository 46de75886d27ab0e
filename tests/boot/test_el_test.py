"""``make el-test`` with an ISO that has the distribution's layout, but installs nothing."""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import io
import json
import ssl
from collections.abc import Iterator
from pathlib import Path

import certifi
import pytest
import trustme
from click.testing import CliRunner

from b2ct.lab.make import free_ports
from b2ct.load import load_site
from b2ct.model import ReleaseId
from tests.boot.probe import bootable_base, parse_probe_output
from tests.boot.qemu import QemuVm, VmError, VmSpec
from tests.el import __main__ as el_test
from tests.el import vms as el_vms
from tests.el.site import NODES, write_site
from tests.el.vms import ServerVm, StatusLine, follow_installer
from tests.support.doubles.web_server import serve

pytestmark = pytest.mark.boot


@pytest.fixture
def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Serve the part of an install tree that is checked before the installation, over HTTPS."""
    ca = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("localhost").configure_cert(context)
    ca.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    monkeypatch.setattr(certifi, "where", lambda: str(tmp_path / "ca.pem"))
    with serve(context) as server:
        server.put("/el/BaseOS/x86_64/os/.treeinfo", b"[general]\n")
        yield f"{server.url}/el"


@pytest.mark.install
def test_el_test_boots_iso_and_reports_that_nothing_was_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mirror: str
) -> None:
    """`make el-test` fails with a clear message and cleans up if the installer installs nothing.

    Instead of Anaconda, the ISO boots a probe initrd that reports the kickstart it finds and powers
    off. Its report shows that the right kickstart reached the guest.
    """
    iso = bootable_base("el9")
    for name, value in (("RUNS", tmp_path / "runs"), ("REQUIRED_DISK_BYTES", 0), ("FREE_MIB", 0)):
        monkeypatch.setattr(el_test, name, value)
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    # The command sets this variable in its process, which is the test's; monkeypatch restores it.
    monkeypatch.setenv("B2CT_TEST_ACCEL", "tcg")
    digest = hashlib.sha256(iso.read_bytes()).hexdigest()
    environment = {"ISO": str(iso), "SHA256": digest, "MIRROR": mirror, "TIME_SERVER": "192.0.2.1"}
    result = CliRunner().invoke(el_test.command, [], env=environment)
    assert result.exit_code == 1, result.output
    (folder,) = (tmp_path / "runs").iterdir()
    assert "the installer ended and has installed nothing: the disk is empty" in result.stderr
    assert f"consoles and Anaconda's logs: {folder}" in result.stderr
    assert "AlmaLinux 9 on control1 and node1" in result.stdout

    report = parse_probe_output(
        (folder / "control1-installer/console.log").read_text(errors="replace")
    )
    manifest = json.loads((folder / "key.img.manifest.json").read_text())
    ((path, kickstart_sha256),) = manifest["kickstarts"].items()
    assert (report.firmware, report.missing, report.errors) == ("bios", (), ())
    assert {(location, found_sha256) for location, _, found_sha256 in report.kickstarts} == {
        (f"B2CT-EXAMPL:{path}", kickstart_sha256)
    }
    mirrors = load_site(folder / "site").install.mirrors
    assert mirrors[ReleaseId.ALMALINUX_9].url == mirror
    # The VM and its disks are gone, but the logs are kept.
    assert not [pid for pid, command_line in running_processes() if str(folder) in command_line]
    assert not {".disk", ".img", ".fd"} & {file.suffix for file in folder.iterdir()}
    assert (folder / "control1-anaconda.log").exists()


def running_processes() -> Iterator[tuple[str, str]]:
    """Yield the PID and the command line of every process."""
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            yield file.parent.name, file.read_text(errors="replace")


@pytest.fixture
def servers(tmp_path: Path) -> tuple[ServerVm, ...]:
    """Return both nodes, with their disks."""
    ports = dict(zip(NODES, free_ports(len(NODES)), strict=True))
    site = write_site(
        tmp_path / "site", ReleaseId.ALMALINUX_9, ports, time_server="192.0.2.1", mirror=""
    )
    nodes = load_site(site).resolved
    test_servers = tuple(ServerVm(nodes[name], tmp_path, port) for name, port in ports.items())
    for server in test_servers:
        server.make_disk()
    return test_servers


@pytest.fixture
def server(servers: tuple[ServerVm, ...]) -> ServerVm:
    """Return the first node, with an empty Anaconda log."""
    servers[0].installer_log.touch()
    return servers[0]


def test_qemu_accepts_hardware_of_each_test_server(servers: tuple[ServerVm, ...]) -> None:
    """QEMU starts, paused, with each server's configuration for installation and first boot.

    ``-S`` keeps the CPU from running. Setting each of the ``idle_cables`` down shows that QEMU has
    a NIC of that name.
    """
    usb_key = servers[0].folder / "key.img"
    usb_key.write_bytes(bytes(1 << 20))
    for server in servers:
        for spec in (server.spec(usb_key), server.spec()):
            paused_spec = dataclasses.replace(spec, extra=(*spec.extra, "-S"))
            with QemuVm(paused_spec, server.folder) as vm:
                for cable in server.idle_cables:
                    vm.qmp("set_link", name=cable, up=False)


#: A VM whose CPU never starts, so that the test can write the console log.
PAUSED_VM = VmSpec("stopped", memory_mib=64, extra=("-S",))


def test_follow_installer_raises_on_failure_shown_on_console(
    server: ServerVm, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The failure's text, without its terminal escapes, is in the error and the status line.

    The VM is paused, and the test writes its console log. ``_LAST_WORDS_S`` is the wait for further
    output.
    """
    monkeypatch.setattr(el_vms, "_LAST_WORDS_S", 0)
    status_output = io.StringIO()
    with QemuVm(PAUSED_VM, server.folder) as vm:
        with vm.console_log.open("a") as console:
            console.write("Starting installer, one moment...\r\n\x1b[5;1H*** b2ct has stopped the")
            console.write(" installation. No disk has been changed. ***\x1b[6;5HNo disk fits.\r\n")
        with pytest.raises(VmError, match=r"stopped the installation.*\n  No disk fits\."):
            follow_installer(vm, server, StatusLine(status_output))
    assert "No disk fits." in status_output.getvalue()


@pytest.mark.parametrize(
    "failure", ["Kernel panic - not syncing", 'File "/sbin/anaconda", line 98, in exitHandler']
)
def test_installer_crash_ends_wait_for_prompt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure: str
) -> None:
    """A prompt printed before the crash is found; waiting for a later prompt fails at once."""
    for limit in ("_LAST_WORDS_S", "_REPORT_S", "IDLE_TIMEOUT_S"):
        monkeypatch.setattr(el_vms, limit, 0)
    with QemuVm(PAUSED_VM, tmp_path) as vm:
        vm.console_log.write_text(f"Which role?\r\n{failure}\r\n")
        el_vms.wait_for_installer(vm, "Which role")
        with pytest.raises(VmError, match=f"the installer failed: {failure}"):
            el_vms.wait_for_installer(vm, "Host name")
        with pytest.raises(VmError, match="did not print 'Press Enter to leave"):
            el_vms.wait_for_failure_report(vm)


def test_follow_installer_gives_up_when_installer_is_inactive(
    server: ServerVm, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A paused VM shows no activity, so an idle timeout of 0 s expires at once."""
    monkeypatch.setattr(el_vms, "IDLE_TIMEOUT_S", 0)
    monkeypatch.setattr(el_vms, "_POLL_INTERVAL_S", 0.1)
    with (
        QemuVm(PAUSED_VM, server.folder) as vm,
        pytest.raises(VmError, match="the installer did nothing for 0 s"),
    ):
        follow_installer(vm, server, StatusLine(io.StringIO()))
