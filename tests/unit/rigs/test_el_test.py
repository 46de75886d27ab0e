"""Tests of ``make el-test`` that need no VM: its generated site, and the input it refuses."""

from __future__ import annotations

import hashlib
import json
import os
import pty
import select
import ssl
import subprocess
import termios
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import pytest
import trustme
import yaml
from click.testing import CliRunner

from b2ct.errors import B2ctError
from b2ct.image.workers import cvmfs
from b2ct.load import VaultOptions, check_vault, load_site
from b2ct.load.vault import Secrets
from b2ct.model import RELEASES, Family, ReleaseId
from b2ct.verify import fleet
from iso_builder.progress import silent
from tests.el import __main__ as el_test
from tests.el import cases
from tests.el.__main__ import command, deploy_and_verify
from tests.el.medium import check_mirror, read_mirror_ca, read_product, verify_iso
from tests.el.site import EXAMPLE, NODES, adapt_example_site, password_file, write_site
from tests.el.vms import ServerVm, last_line
from tests.support.doubles.web_server import serve
from tests.support.installers.worker_kickstart import KEY
from tests.support.media import fattools
from tests.support.media.bases import cached_base
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

MODERN_EL_RELEASES = [
    release.id
    for release in RELEASES.values()
    if release.family is Family.EL and not release.legacy
]
#: SSH ports on which nothing listens.
PORTS = {"control1": 1, "node1": 2}


def write_test_site(folder: Path, release: ReleaseId = ReleaseId.ALMALINUX_9) -> Path:
    return write_site(folder, release, PORTS, time_server="time.example.org", mirror="")


@pytest.mark.parametrize("release", MODERN_EL_RELEASES)
def test_generated_site_and_vault_are_valid_for_every_release(
    release: ReleaseId, tmp_path: Path
) -> None:
    file = write_test_site(tmp_path / "site", release)
    site = load_site(file)
    passwords = VaultOptions(password_files=(str(password_file(file.parent)),))
    assert check_vault(file.parent, site, passwords) == ()
    assert {site.resolved[name].release.id for name in NODES} == {release}


def leaf_values(value: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield (dotted path, JSON value) for each leaf of nested dictionaries."""
    if isinstance(value, dict):
        for key, child in value.items():
            yield from leaf_values(child, f"{path}.{key}" if path else key)
    else:
        yield path, json.dumps(value)


def test_generated_site_differs_from_example_only_in_documented_settings() -> None:
    """tests/el/README.md lists exactly these settings."""
    example = yaml.safe_load(EXAMPLE.read_text())
    site = adapt_example_site(
        example, ReleaseId.ALMALINUX_9, "ssh-ed25519 AAAA", "time.example.org", ""
    )
    changed = {setting for setting, _ in set(leaf_values(example)) ^ set(leaf_values(site))}
    assert changed == {
        "nodes.node1.kernel_arguments",
        "nodes.node1.serial_console",
        "site.admins",
        "site.dns.servers",
        "site.time_servers",
        "install.menu_timeout",
        "networks.public.ipv4.gateway",
        "networks.public.ipv6.gateway",
        "nodes.node1.macs.ens1f0",
        "nodes.node1.macs.ens1f1",
    }


def test_ssh_reaches_vms_by_node_name_through_forwarded_ports(tmp_path: Path) -> None:
    """The inventory keeps the node's real address. ssh options redirect it to local port 1."""
    file = write_test_site(tmp_path / "site folder")
    vault = VaultOptions(password_files=(str(password_file(file.parent)),))
    control, _ = fleet(file, NODES, vault).targets
    assert (control.connection.address, control.connection.user) == ("10.20.0.11", "ada")
    options = set(control.connection.options)
    assert {"HostName=127.0.0.1", "Port=1", "HostKeyAlias=control1"} <= options
    assert f'UserKnownHostsFile="{file.parent}/known_hosts"' in options


def test_vms_have_the_disks_and_nics_that_the_site_expects(tmp_path: Path) -> None:
    """The NIC that carries SSH has ``forwards``. ``idle_cables`` are its bond's other NICs."""
    site = load_site(write_test_site(tmp_path / "site"))
    control, node = (ServerVm(site.resolved[name], tmp_path, PORTS[name]) for name in NODES)
    control.make_disk()
    assert control.disk.stat().st_size == 480 * 10**9
    assert control.disk.stat().st_blocks == 0
    assert [drive.bus for drive in control.spec(Path("key.img")).drives] == ["usb", "ssd"]
    assert [drive.bus for drive in node.spec().drives] == ["nvme"]
    # SSH arrives on the first NIC of a bond, so no other NIC may become the active one.
    assert [bool(nic.forwards) for nic in control.spec().networks] == [True, False]
    assert control.idle_cables == ("net1",)
    assert [bool(nic.forwards) for nic in node.spec().networks] == [True, False, False]
    assert node.idle_cables == ()


@pytest.mark.slow
def test_unreachable_servers_fail_deploy_and_skip_verify(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert not deploy_and_verify(write_test_site(tmp_path / "site"))
    output = capfd.readouterr().out
    for port in PORTS.values():
        assert f"127.0.0.1 port {port}: Connection refused" in output
    assert "b2ct verify" not in output
    assert list((tmp_path / "b2ct").rglob("deploy-*.log"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case_name", "labels"),
    [
        ("iso", ["B2CT-EXAMPL"]),
        ("unknown", ["B2CT-EXAMPL"]),
        ("static", ["vendor", "OEMDRV"]),
        ("own", ["KS-*-CD"]),
        ("worker", ["vendor", "CONTEXT", "OEMDRV"]),
    ],
)
def test_each_case_boots_installer_with_expected_media_and_firmware(
    case_name: str, labels: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Capture the specification of the installer VM instead of booting it.

    ``labels`` are the file system labels of the attached media, where "vendor" is the
    distribution's ISO. In the case "unknown", the VM has no MAC address that site.yml lists.
    """
    case = cases.CASES[case_name]
    iso = cached_base("el9", label="vendor")
    ((node, firmware),) = case.firmware.items()
    site_file = write_site(tmp_path / "site", ReleaseId.ALMALINUX_9, {node: 1},
                           time_server="192.0.2.1", mirror="", disks=case.disks)  # fmt: skip
    base = verify_iso(iso, read_product(iso), sha256_of(iso), silent)
    run = cases.InstallContext(load_site(site_file), Secrets("site"), base, tmp_path)
    server = ServerVm(run.site.resolved[node], tmp_path, 1, firmware)
    specs = []
    monkeypatch.setattr(cases, "run_installer", lambda _, spec, *__: specs.append(spec))
    monkeypatch.setattr(cases, "assert_recorded_state", lambda *_: None)
    monkeypatch.setattr(cvmfs.Client, "get_small_file", lambda *_: KEY)
    monkeypatch.setattr(cvmfs, "extract_key", lambda key, *_, **__: key)
    (installed,) = case.install(run, [server])
    (installer,) = specs
    assert installer.firmware == installed.spec().firmware == firmware
    media = [drive for drive in installer.drives if drive.path != server.disk]
    offsets = {"usb": fattools.PARTITION_OFFSET, "ahci-cd": 0}
    found_labels = [fattools.probe(drive.path, offsets[drive.bus])["LABEL"] for drive in media]
    assert fnmatchcase(" ".join(found_labels), " ".join(labels))
    if case_name == "own":  # the case waits for the menu on the serial console
        assert "console=ttyS0" in (tmp_path / "own.iso.manifest.json").read_text()
    assert ("inst.stage2=hd:LABEL=vendor " in installer.append) == ("vendor" in labels)
    known_macs = {nic.mac for nic in installer.networks} & set(server.node.macs.values())
    assert bool(known_macs) == (case_name != "unknown")


# --- what is refused -----------------------------------------------------------------------


def error_output(**variables: str | Path) -> str:
    """Run el-test with these environment variables; expect an error and return stderr."""
    environment = dict.fromkeys(("ISO", "SHA256", "MIRROR", "MIRROR_CA", "CASE", "UNTIL")) | {
        name: str(value) for name, value in variables.items()
    }
    result = CliRunner().invoke(command, [], env=environment)
    assert result.exit_code == 2, result.output
    assert result.stderr.startswith("error: ")
    return result.stderr


@pytest.fixture(autouse=True)
def temporary_base_store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))


def sha256_of(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def test_missing_or_nonexistent_iso_is_refused(tmp_path: Path) -> None:
    assert "no ISO is named\n  hint: make el-test ISO=" in error_output()
    assert f"there is no ISO {tmp_path}/none.iso" in error_output(ISO=tmp_path / "none.iso")


def test_legacy_iso_or_non_iso_file_is_refused(tmp_path: Path) -> None:
    for style in ("el6", "el7"):
        assert "of a release that is not tested here: 'CentOS" in error_output(
            ISO=cached_base(style)
        )
    text_file = tmp_path / "text.iso"
    text_file.write_text("no ISO")
    assert f"{text_file} is not an ISO image" in error_output(ISO=text_file)


@pytest.mark.parametrize(
    ("label", "release", "title", "is_rhel"),
    [
        ("Rocky-10-1-x86_64-boot", "rocky-10", "Rocky 10", False),
        ("CentOS-Stream-9-BaseOS-x86_64", "centos-stream-9", "CentOS Stream 9", False),
        ("RHEL-8-10-0-BaseOS-x86_64", "rocky-8", "RHEL 8", True),
        ("no name", "almalinux-9", "AlmaLinux 9", False),  # detected from the boot menu
    ],
)
def test_release_is_detected_from_iso_label_or_boot_menu(
    label: str, release: str, title: str, is_rhel: bool
) -> None:
    product = read_product(cached_base("el9", label=label))
    assert (product.release.id, product.title, product.is_rhel) == (release, title, is_rhel)


def test_wrong_or_malformed_iso_checksum_is_refused() -> None:
    iso = cached_base("el9")
    assert f"SHA256 is {sha256_of(iso)}, you gave {'0' * 64}" in error_output(
        ISO=iso, SHA256="0" * 64
    )
    assert "a SHA256 is 64 hex digits" in error_output(ISO=iso, SHA256="0123")


def test_unreachable_or_unencrypted_mirror_is_refused_up_front() -> None:
    iso = cached_base("el10")
    stderr = error_output(ISO=iso, SHA256=sha256_of(iso), MIRROR="https://127.0.0.1:1/almalinux/10")
    assert "the packages of AlmaLinux 10 do not answer" in stderr
    assert "MIRROR=https://" in stderr
    assert "must be encrypted" in error_output(ISO=iso, MIRROR="http://127.0.0.1:1")


def test_mirror_with_private_ca_works_only_with_valid_ca_file(tmp_path: Path) -> None:
    ca = trustme.CA()
    ca_file = tmp_path / "ca.pem"
    ca.cert_pem.write_to_path(str(ca_file))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("localhost").configure_cert(context)
    product = read_product(cached_base("el9"))
    with serve(context) as server:
        server.put("/BaseOS/x86_64/os/.treeinfo", b"[general]\n")
        with pytest.raises(B2ctError, match="do not answer"):
            check_mirror(product, server.url)
        check_mirror(product, server.url, str(ca_file))
    site_file = write_site(tmp_path / "site", product.release.id, PORTS, time_server="192.0.2.1",
                           mirror="", authority=read_mirror_ca(str(ca_file)))  # fmt: skip
    assert load_site(site_file).site.trust == (ca_file.read_text(),)
    for bad_ca_file in (tmp_path / "none.pem", site_file):
        assert "is not a readable certificate" in error_output(ISO="x.iso", MIRROR_CA=bad_ca_file)


def test_rhel_iso_needs_checksum_and_mirror() -> None:
    iso = cached_base("el9", label="RHEL-9-6-0-BaseOS-x86_64")
    assert "give the SHA256 that Red Hat's download page shows" in error_output(ISO=iso)
    assert "for subscribers only" in error_output(ISO=iso, SHA256=sha256_of(iso))


def test_workstation_lacking_memory_space_or_suitable_ansible_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``memory_and_space`` is the required (MiB, disk bytes), set absurdly high in turn."""
    monkeypatch.setattr(el_test, "RUNS", tmp_path / "runs")
    monkeypatch.setattr(el_test, "version", lambda _: "2.19.1")
    for style, memory_and_space, expected in (
        ("el8", (0, 0), "ansible-core 2.19.1 cannot manage the packages of AlmaLinux 8"),
        ("el9", (1 << 40, 0), "MiB of memory, and"),
        ("el9", (0, 1 << 60), f"below {tmp_path}/runs, and"),
    ):
        iso = cached_base(style)
        monkeypatch.setattr(el_test, "FREE_MIB", memory_and_space[0])
        monkeypatch.setattr(el_test, "REQUIRED_DISK_BYTES", memory_and_space[1])
        with pytest.raises(B2ctError) as refusal:
            el_test.check_host_requirements(read_product(iso), iso)
        assert expected in refusal.value.message


# --- the console ---------------------------------------------------------------------------


def test_last_line_of_console_skips_trailing_blank_lines() -> None:
    assert last_line("") == ""
    assert last_line("Starting installer, one moment...\r\n\r\n") == (
        "Starting installer, one moment..."
    )


def test_last_line_of_console_ignores_tmux_status_bar(tmp_path: Path) -> None:
    """Anaconda runs in tmux, which moves the cursor freely and draws its status bar last."""
    print_command = "printf 'Starting package installation\\nInstalling kernel (123/401)\\n'"
    tmux_argv = ["tmux", "-S", str(tmp_path / "tmux"), "-f", "/dev/null"]
    session_argv = [
        *tmux_argv,
        "new-session",
        "-s",
        "anaconda",
        "-n",
        "main",
        f"{print_command}; sleep 600",
    ]
    master, slave = pty.openpty()
    termios.tcsetwinsize(slave, (24, 80))
    screen = b""
    with subprocess.Popen(
        session_argv, stdin=slave, stdout=slave, env=os.environ | {"TERM": "vt100"}
    ) as client:
        try:
            while b"401" not in screen or b"main*" not in screen:
                assert select.select([master], [], [], LONG_TIMEOUT_S)[0], screen
                screen += os.read(master, 65536)
        finally:
            subprocess.run([*tmux_argv, "kill-server"], check=True)
            client.kill()
    os.close(master)
    os.close(slave)
    assert last_line(screen.decode()) == "Installing kernel (123/401)"
