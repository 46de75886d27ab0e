"""The b2ct-passthrough program on a fake sysfs (see Documentation/ABI/testing/sysfs-bus-pci)."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.shared.node.packing import script
from b2ct.verify.checks import test_hardware

PROGRAM = script("passthrough")
GPU_ID = "10de:20b5"
NIC_ID = "15b3:101b"


class FakeSysfsServer:
    """A server with a fake /sys, ``modprobe`` and ``ip``, on which the program runs."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.sys = root / "sys"
        self.fake_command("modprobe", f'echo "$*" >{root}/loaded')
        self.fake_command("ip", "echo '4: ib0    inet6 fe80::1/64 scope link'")

    def fake_command(self, name: str, script_body: str) -> None:
        (self.root / name).write_text(f"#!/bin/sh\n{script_body}\n")
        (self.root / name).chmod(0o755)

    def link(self, path: Path, target: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        target.mkdir(parents=True, exist_ok=True)
        path.symlink_to(target)

    def add_pci_device(
        self, slot: str, model: str, pci_class: str, iommu_group: int | None, driver: str = "x"
    ) -> Path:
        """Create a PCI device with the ``vendor:device`` ID ``model``, and return its folder."""
        folder = self.sys / "devices/pci0000:00" / f"0000:{slot}"
        self.link(self.sys / "bus/pci/devices" / folder.name, folder)
        vendor, device = model.split(":")
        for name, value in {"vendor": vendor, "device": device, "class": pci_class}.items():
            (folder / name).write_text(f"0x{value}\n")
        self.link(folder / "driver", self.sys / "bus/pci/drivers" / driver)
        if iommu_group is not None:
            self.link(folder / "iommu_group", self.sys / f"kernel/iommu_groups/{iommu_group}")
            self.link(folder / "iommu_group/devices" / folder.name, folder)
        return folder

    def add_class_device(self, device: Path, device_class: str, name: str) -> Path:
        """Add a network interface or block device below a PCI device, and return its folder."""
        self.link(self.sys / "class" / device_class / name, device / device_class / name)
        return device / device_class / name

    def run(self, *arguments: str) -> tuple[int, dict[str, list[str]]]:
        """Run the program, and return its exit code and its JSON report."""
        result = subprocess.run(
            [sys.executable, "-ISc", PROGRAM, *arguments],
            env={"B2CT_ROOT": str(self.root), "PATH": str(self.root)},
            capture_output=True,
            text=True,
            check=False,
        )
        assert not result.stderr
        return result.returncode, json.loads(result.stdout)

    @property
    def overridden_slots(self) -> list[str]:
        """The PCI slots whose ``driver_override`` the program has written."""
        return sorted(file.parent.name[5:] for file in self.sys.glob("devices/*/*/driver_override"))


@pytest.fixture
def server(tmp_path: Path) -> FakeSysfsServer:
    return FakeSysfsServer(tmp_path)


def test_gpu_is_bound_with_its_audio_function_but_not_its_pci_bridge(
    server: FakeSysfsServer,
) -> None:
    """IOMMU group 7 has a PCI bridge, the GPU and its audio function, in that order.

    A second GPU already uses vfio-pci. Without ``--bind``, the program only reports.
    """
    server.add_pci_device("40:01.0", "1022:1483", "060400", 7)
    gpu = server.add_pci_device("41:00.0", GPU_ID, "030200", 7, "nouveau")
    server.add_pci_device("41:00.1", "10de:1aef", "040300", 7)
    server.add_pci_device("81:00.0", GPU_ID, "030200", 8, "vfio-pci")
    assert (
        server.run(GPU_ID)[1]["unbound"] == ["0000:41:00.0", "0000:41:00.1"]
        and not server.overridden_slots
    )
    code, _ = server.run("--bind", GPU_ID)
    assert server.overridden_slots == ["41:00.0", "41:00.1"]
    assert (gpu / "driver_override").read_text() == "vfio-pci"
    assert (gpu / "driver/unbind").read_text() == gpu.name
    assert (server.root / "loaded").read_text() == "vfio-pci\n"
    assert code == 1, "no kernel has moved them, and the program sees that"


def test_unused_nic_is_bound_to_vfio(server: FakeSysfsServer) -> None:
    """``--card`` names the NIC that the node needs, which is not the passed-through ib0."""
    server.add_class_device(server.add_pci_device("41:00.0", NIC_ID, "020700", 1), "net", "ib0")
    server.run("--bind", "--card=eno1", NIC_ID)
    assert server.overridden_slots == ["41:00.0"]


@pytest.mark.parametrize(
    ("usage", "message"),
    [
        ("name", "site.yml uses its interface ib0"),
        ("mac", "site.yml uses its interface ib0"),
        ("address", "the node uses its interface ib0"),
        ("master", "the node uses its interface ib0"),
        ("upper_ib0.8001", "the node uses its interface ib0"),
        ("disk", "has the disk sda"),
        ("sriov_numvfs", "has virtual functions"),
        ("boot_vga", "shows the console"),
        ("010802", "storage controller"),
        ("0c0400", "Fibre Channel"),
        ("group", "its IOMMU group also has 1000:005d at 0000:42:00.0: it is a storage"),
        ("stranger", "list it too"),
    ],
)
def test_no_device_is_bound_if_the_node_needs_any_of_them(
    server: FakeSysfsServer, usage: str, message: str
) -> None:
    """``usage`` says why the node needs 41:00.0: a scenario, a sysfs file or a PCI class.

    The unused 01:00.0 is of the same model, and must not be bound either. In ``group`` and
    ``stranger``, a storage or USB controller shares the IOMMU group.
    """
    server.add_pci_device("01:00.0", NIC_ID, "020700", 1)
    device = server.add_pci_device(
        "41:00.0", NIC_ID, usage if usage.startswith("0") else "020700", 2
    )
    interface = server.add_class_device(device, "net", "ib0")
    (interface / "address").write_text("52:54:00:00:00:01\n")
    if usage == "address":
        server.fake_command("ip", "echo '4: ib0    inet 10.1.0.1/24 scope global ib0'")
    elif usage == "disk":
        server.add_class_device(device, "block", "sda")
    elif usage in {"group", "stranger"}:
        server.add_pci_device("42:00.0", "1000:005d", "010400" if usage == "group" else "0c0330", 2)
    else:
        ((interface if usage.startswith(("master", "upper")) else device) / usage).write_text("1\n")
    needed_nic = {"name": "ib0", "mac": "52:54:00:00:00:01"}.get(usage, "eno1")
    code, report = server.run("--bind", f"--card={needed_nic}", NIC_ID)
    assert code == 1 and not server.overridden_slots
    assert message in report["refused"][0] and "0000:41:00.0" in report["refused"][0]


def test_nic_in_use_is_refused_if_opennebula_would_offer_its_model(server: FakeSysfsServer) -> None:
    """``--offered`` is a model that other hosts pass through. ``--card`` is a needed NIC."""
    server.add_class_device(server.add_pci_device("41:00.0", NIC_ID, "020700", None), "net", "ib0")
    assert server.run(f"--offered={NIC_ID}")[1] == {"refused": [], "missing": [], "unbound": []}
    assert "would offer" in server.run(f"--offered={NIC_ID}", "--card=ib0")[1]["refused"][0]


def test_missing_iommu_and_missing_pci_device_are_reported(server: FakeSysfsServer) -> None:
    server.add_pci_device("41:00.0", GPU_ID, "030200", None)
    iommu_problem, device_problem = server.run("--bind", GPU_ID, NIC_ID)[1]["missing"]
    assert (
        "VT-d or AMD-Vi" in iommu_problem
        and f"no PCI device {NIC_ID}" in device_problem
        and not server.overridden_slots
    )


def test_verify_reports_a_gpu_that_is_not_bound_to_vfio(server: FakeSysfsServer) -> None:
    def verify() -> None:
        host = SimpleNamespace(
            run=lambda command: SimpleNamespace(rc=0, stdout=""),
            check_output=lambda command: json.dumps(server.run(*command.split()[1:])[1]),
        )
        variables = {"hardware_passthrough": [GPU_ID], "hardware_needed_cards": ["eno1"]}
        test_hardware.test_pci_devices(host, variables)

    server.add_pci_device("41:00.0", GPU_ID, "030200", 1, "vfio-pci")
    verify()
    server.add_pci_device("81:00.0", GPU_ID, "030200", 2, "nouveau")
    with pytest.raises(AssertionError, match=r"vfio-pci does not have 0000:81:00\.0"):
        verify()
