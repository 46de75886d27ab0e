"""Tests of the ``opennebula_node`` role: host UUID, packages and libvirt's default network."""

from __future__ import annotations

import re
import uuid
from pathlib import Path

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import check_text
from tests.support.deploy.workstation import SITE
from tests.support.opennebula.node_role import ROOT, node_folder, run_in_sandbox, run_node_tasks  # noqa: F401 - a fixture

ROLE = ROOT / "roles/opennebula_node"
FIRMWARE_UUID = "03000200-0400-0500-0006-000700080009"
AUTOSTART = "etc/libvirt/qemu/networks/autostart/default.xml"
FAKE_VIRSH = Path(__file__).with_name("virsh-networks.sh")


@pytest.fixture
def node(node_folder: Path) -> Path:  # noqa: F811 - the fixture
    """Provide the root folder of a hypervisor whose default network runs and autostarts."""
    (node_folder / "bin/virsh").write_text(FAKE_VIRSH.read_text())
    (node_folder / AUTOSTART).parent.mkdir(parents=True)
    (node_folder / AUTOSTART).touch()
    (node_folder / "run/libvirt/qemu").mkdir()
    (node_folder / "run/libvirt/default-is-active").touch()
    (node_folder / "net/virbr0/brif").mkdir(parents=True)
    return node_folder


def network_state(node: Path) -> tuple[bool, bool]:
    """Return whether the default network runs, and whether it starts at boot."""
    return (node / "run/libvirt/default-is-active").exists(), (node / AUTOSTART).exists()


def disable_default_network(node: Path, mode: str = "write") -> str:
    """Run default-network.sh in ``write`` or ``check`` mode, and return its output."""
    script = 'mount --bind net /sys/class/net && exec sh "$@"'
    result = run_in_sandbox(
        node, "sh", "-c", script, "sh", str(ROLE / "files/default-network.sh"), mode
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


def host_uuid(node: Path, daemon: str) -> uuid.UUID:
    text = (node / f"etc/libvirt/{daemon}.conf").read_text()
    (value,) = re.findall(r'(?m)^host_uuid = "(.*)"$', text)
    return uuid.UUID(value)


@pytest.mark.slow
def test_cloned_host_gets_own_uuid_and_default_network_is_disabled(node: Path) -> None:
    """The clone has the same machine ID and firmware UUID, and only its host name differs.

    ``network_state`` is (running, autostart). Only the first run asks to keep the default network.
    """
    (node / "etc/machine-id").write_text(f"{uuid.uuid4().hex}\n")
    existing_lines = f'#host_uuid = "{FIRMWARE_UUID}"\nhost_uuid_source = "smbios"\n'
    (node / "etc/libvirt/libvirtd.conf").write_text(existing_lines)
    run_node_tasks(node, "libvirt", opennebula_node_keep_default_network=True)
    original_uuid = host_uuid(node, "libvirtd")
    assert network_state(node) == (True, True)

    assert run_node_tasks(node, "libvirt", inventory_hostname="node2") == ["restart libvirtd"]
    assert host_uuid(node, "virtqemud") == host_uuid(node, "libvirtd") != original_uuid
    assert (node / "etc/libvirt/libvirtd.conf").read_text().startswith(existing_lines)
    assert network_state(node) == (False, False)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("run/libvirt/qemu/one-7.xml", "<source bridge='virbr0'/>"),
        ("etc/libvirt/qemu/stopped.xml", "<source network='default'/>"),
        ("net/virbr0/brif/veth1", ""),
    ],
)
def test_default_network_is_kept_while_in_use(node: Path, file: str, text: str) -> None:
    """A running VM, a stopped VM or a bridge port uses it. The state is (running, autostart)."""
    (node / file).write_text(text)
    assert disable_default_network(node) == ""
    assert network_state(node) == (True, True)


def test_vms_on_other_bridges_do_not_keep_the_default_network(node: Path) -> None:
    """virbr01 is another bridge, and virbr0-nic is libvirt's own port.

    ``network_state`` is (running, autostart). Check mode only reports the change.
    """
    (node / "run/libvirt/qemu/one-7.xml").write_text("<source bridge='virbr01'/>")
    (node / "net/virbr0/brif/virbr0-nic").touch()
    assert "virbr0" in disable_default_network(node, "check")
    assert network_state(node) == (True, True)
    assert "virbr0" in disable_default_network(node)
    assert network_state(node) == (False, False)


def test_a_stopped_default_network_loses_its_autostart(node: Path) -> None:
    (node / "run/libvirt/default-is-active").unlink()
    disable_default_network(node)
    assert network_state(node) == (False, False)


@pytest.mark.parametrize(
    ("family", "needed"),
    [
        ("Debian", {"ovmf", "swtpm-tools"}),
        ("RedHat", {"edk2-ovmf", "libvirt-daemon", "swtpm-tools"}),
    ],
)
def test_recommended_packages_are_installed_before_opennebula_packages(
    family: str, needed: set[str]
) -> None:
    variables = yaml.safe_load((ROLE / f"vars/{family}.yml").read_text())
    tasks = yaml.safe_load((ROLE / "tasks/packages.yml").read_text())
    first_variable, second_variable = (
        task["b2ct.cloud.package"]["name"].strip("{ }")
        for task in tasks
        if "b2ct.cloud.package" in task
    )
    assert needed <= set(variables[first_variable])
    assert second_variable == "__opennebula_node_packages"


@pytest.mark.parametrize(("bridge", "is_kept"), [("virbr0", True), ("virbr1", None)])
def test_virtual_network_on_virbr0_keeps_libvirt_default_network(
    bridge: str, is_kept: bool
) -> None:
    networks = f"opennebula:\n  virtual_networks: {{lan: {{bridge: {bridge}}}}}\n"
    text = SITE.replace('opennebula: {version: "7.4"}\n', networks + '  version: "7.4"\n')
    variables = inventory(check_text(text, Path("site.yml"))).host_variables["node1"]
    assert variables.get("opennebula_node_keep_default_network") is is_kept
