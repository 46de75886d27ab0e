"""``make el-test`` with an ISO that is laid out as the vendor's, and installs nothing."""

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
from tests.boot.probe import bootable_base, read_console
from tests.boot.qemu import Machine, MachineError, MachineSpec
from tests.el import __main__ as el_test
from tests.el import vms as machines
from tests.el.site import NODES, write_site
from tests.el.vms import Server, Status, follow_installer
from tests.support.doubles.web_server import serve

pytestmark = pytest.mark.boot


@pytest.fixture
def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Serve an install tree, as far as it is looked at before the installation."""
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("localhost").configure_cert(context)
    authority.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    monkeypatch.setattr(certifi, "where", lambda: str(tmp_path / "ca.pem"))
    with serve(context) as server:
        server.put("/el/BaseOS/x86_64/os/.treeinfo", b"[general]\n")
        yield f"{server.url}/el"


@pytest.mark.install
def test_from_the_iso_to_the_installer_s_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mirror: str
) -> None:
    iso = bootable_base("el9")
    for name, value in (("RUNS", tmp_path / "runs"), ("ROOM", 0), ("FREE_MIB", 0)):
        monkeypatch.setattr(el_test, name, value)
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    # The command sets it for its own process, which is ours here.
    monkeypatch.setenv("B2CT_TEST_ACCEL", "tcg")
    digest = hashlib.sha256(iso.read_bytes()).hexdigest()
    given = {"ISO": str(iso), "SHA256": digest, "MIRROR": mirror, "TIME_SERVER": "192.0.2.1"}
    result = CliRunner().invoke(el_test.command, [], env=given)
    assert result.exit_code == 1, result.output
    (folder,) = (tmp_path / "runs").iterdir()
    assert "the installer ended and has installed nothing: the disk is empty" in result.stderr
    assert f"consoles and Anaconda's logs: {folder}" in result.stderr
    assert "AlmaLinux 9 on control1 and node1" in result.stdout

    found = read_console((folder / "control1-installer/console.log").read_text(errors="replace"))
    manifest = json.loads((folder / "key.img.manifest.json").read_text())
    ((path, kickstart),) = manifest["kickstarts"].items()
    assert (found.firmware, found.missing, found.errors) == ("bios", (), ())
    assert {(where, seen) for where, _, seen in found.kickstarts} == {
        (f"B2CT-EXAMPL:{path}", kickstart)
    }
    mirrors = load_site(folder / "site").install.mirrors
    assert mirrors[ReleaseId.ALMALINUX_9].url == mirror
    # Machine and disk are gone, the logs are there.
    assert not [pid for pid, words in commands() if str(folder) in words]
    assert not {".disk", ".img", ".fd"} & {file.suffix for file in folder.iterdir()}
    assert (folder / "control1-anaconda.log").exists()


def commands() -> Iterator[tuple[str, str]]:
    """Yield the number and the command line of every process."""
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            yield file.parent.name, file.read_text(errors="replace")


@pytest.fixture
def servers(tmp_path: Path) -> tuple[Server, ...]:
    """Return both nodes, with their disks."""
    ports = dict(zip(NODES, free_ports(len(NODES)), strict=True))
    site = write_site(
        tmp_path / "site", ReleaseId.ALMALINUX_9, ports, time_server="192.0.2.1", mirror=""
    )
    nodes = load_site(site).resolved
    made = tuple(Server(nodes[name], tmp_path, port) for name, port in ports.items())
    for server in made:
        server.make_disk()
    return made


@pytest.fixture
def server(servers: tuple[Server, ...]) -> Server:
    """Return a node with Anaconda's log."""
    servers[0].installer_log.touch()
    return servers[0]


def test_qemu_has_the_hardware_of_the_site(servers: tuple[Server, ...]) -> None:
    """Each machine is made, for the installation and for the first start; no processor runs."""
    key = servers[0].folder / "key.img"
    key.write_bytes(bytes(1 << 20))
    for server in servers:
        for spec in (server.spec(key), server.spec()):
            stopped = dataclasses.replace(spec, extra=(*spec.extra, "-S"))
            with Machine(stopped, server.folder) as machine:
                for cable in server.idle_cables:
                    machine.qmp("set_link", name=cable, up=False)


#: Its processor never starts: the test writes the console.
STOPPED = MachineSpec("stopped", memory_mib=64, extra=("-S",))


def test_a_failed_installer_is_noticed(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machines, "_LAST_WORDS_S", 0)
    told = io.StringIO()
    with Machine(STOPPED, server.folder) as machine:
        with machine.console_log.open("a") as console:
            console.write("Starting installer, one moment...\r\n\x1b[5;1H*** b2ct has stopped the")
            console.write(" installation. No disk has been changed. ***\x1b[6;5HNo disk fits.\r\n")
        with pytest.raises(MachineError, match=r"stopped the installation.*\n  No disk fits\."):
            follow_installer(machine, server, Status(told))
    assert "No disk fits." in told.getvalue()


@pytest.mark.parametrize(
    "failure", ["Kernel panic - not syncing", 'File "/sbin/anaconda", line 98, in exitHandler']
)
def test_a_failure_ends_the_wait_for_a_prompt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure: str
) -> None:
    for limit in ("_LAST_WORDS_S", "_REPORT_S", "SILENCE_S"):
        monkeypatch.setattr(machines, limit, 0)
    with Machine(STOPPED, tmp_path) as machine:
        machine.console_log.write_text(f"Which role?\r\n{failure}\r\n")
        machines.wait_for_installer(machine, "Which role")
        with pytest.raises(MachineError, match=f"the installer failed: {failure}"):
            machines.wait_for_installer(machine, "Host name")
        with pytest.raises(MachineError, match="did not print 'Press Enter to leave"):
            machines.wait_for_failure_report(machine)


def test_a_silent_installer_is_given_up(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machines, "SILENCE_S", 0)
    monkeypatch.setattr(machines, "_LOOK_EVERY_S", 0.1)
    with (
        Machine(STOPPED, server.folder) as machine,
        pytest.raises(MachineError, match="the installer did nothing for 0 s"),
    ):
        follow_installer(machine, server, Status(io.StringIO()))
