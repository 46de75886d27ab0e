"""The program b2ct-passthrough, on a folder like /sys (Documentation/ABI/testing/sysfs-bus-pci)."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.node.packing import script
from b2ct.verify.checks import test_hardware

PROGRAM = script("passthrough")
GPU = "10de:20b5"
CARD = "15b3:101b"


class Server:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.sys = root / "sys"
        self.program("modprobe", f'echo "$*" >{root}/loaded')
        self.program("ip", "echo '4: ib0    inet6 fe80::1/64 scope link'")

    def program(self, name: str, text: str) -> None:
        (self.root / name).write_text(f"#!/bin/sh\n{text}\n")
        (self.root / name).chmod(0o755)

    def link(self, path: Path, target: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        target.mkdir(parents=True, exist_ok=True)
        path.symlink_to(target)

    def device(
        self, slot: str, model: str, kind: str, group: int | None, driver: str = "x"
    ) -> Path:
        folder = self.sys / "devices/pci0000:00" / f"0000:{slot}"
        self.link(self.sys / "bus/pci/devices" / folder.name, folder)
        vendor, device = model.split(":")
        for name, value in {"vendor": vendor, "device": device, "class": kind}.items():
            (folder / name).write_text(f"0x{value}\n")
        self.link(folder / "driver", self.sys / "bus/pci/drivers" / driver)
        if group is not None:
            self.link(folder / "iommu_group", self.sys / f"kernel/iommu_groups/{group}")
            self.link(folder / "iommu_group/devices" / folder.name, folder)
        return folder

    def child(self, device: Path, kind: str, name: str) -> Path:
        self.link(self.sys / "class" / kind / name, device / kind / name)
        return device / kind / name

    def run(self, *words: str) -> tuple[int, dict[str, list[str]]]:
        done = subprocess.run(
            [sys.executable, "-ISc", PROGRAM, *words],
            env={"B2CT_ROOT": str(self.root), "PATH": str(self.root)},
            capture_output=True,
            text=True,
            check=False,
        )
        assert not done.stderr
        return done.returncode, json.loads(done.stdout)

    @property
    def taken(self) -> list[str]:
        return sorted(file.parent.name[5:] for file in self.sys.glob("devices/*/*/driver_override"))


@pytest.fixture
def server(tmp_path: Path) -> Server:
    return Server(tmp_path)


def test_a_gpu_is_taken_with_its_sound_but_without_its_bridge(server: Server) -> None:
    server.device("40:01.0", "1022:1483", "060400", 7)
    gpu = server.device("41:00.0", GPU, "030200", 7, "nouveau")
    server.device("41:00.1", "10de:1aef", "040300", 7)
    server.device("81:00.0", GPU, "030200", 8, "vfio-pci")
    assert server.run(GPU)[1]["unbound"] == ["0000:41:00.0", "0000:41:00.1"] and not server.taken
    code, _ = server.run("--bind", GPU)
    assert server.taken == ["41:00.0", "41:00.1"]
    assert (gpu / "driver_override").read_text() == "vfio-pci"
    assert (gpu / "driver/unbind").read_text() == gpu.name
    assert (server.root / "loaded").read_text() == "vfio-pci\n"
    assert code == 1, "no kernel has moved them, and the program sees that"


def test_an_unused_card_is_taken(server: Server) -> None:
    server.child(server.device("41:00.0", CARD, "020700", 1), "net", "ib0")
    server.run("--bind", "--card=eno1", CARD)
    assert server.taken == ["41:00.0"]


@pytest.mark.parametrize(
    ("use", "why"),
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
def test_nothing_is_taken_if_the_node_needs_one_of_them(server: Server, use: str, why: str) -> None:
    server.device("01:00.0", CARD, "020700", 1)
    device = server.device("41:00.0", CARD, use if use.startswith("0") else "020700", 2)
    card = server.child(device, "net", "ib0")
    (card / "address").write_text("52:54:00:00:00:01\n")
    if use == "address":
        server.program("ip", "echo '4: ib0    inet 10.1.0.1/24 scope global ib0'")
    elif use == "disk":
        server.child(device, "block", "sda")
    elif use in {"group", "stranger"}:
        server.device("42:00.0", "1000:005d", "010400" if use == "group" else "0c0330", 2)
    else:
        ((card if use.startswith(("master", "upper")) else device) / use).write_text("1\n")
    named = {"name": "ib0", "mac": "52:54:00:00:00:01"}.get(use, "eno1")
    code, found = server.run("--bind", f"--card={named}", CARD)
    assert code == 1 and not server.taken
    assert why in found["refused"][0] and "0000:41:00.0" in found["refused"][0]


def test_a_needed_card_of_another_node_s_model_is_refused(server: Server) -> None:
    server.child(server.device("41:00.0", CARD, "020700", None), "net", "ib0")
    assert server.run(f"--offered={CARD}")[1] == {"refused": [], "missing": [], "unbound": []}
    assert "would offer" in server.run(f"--offered={CARD}", "--card=ib0")[1]["refused"][0]


def test_a_missing_iommu_and_a_missing_card_are_named(server: Server) -> None:
    server.device("41:00.0", GPU, "030200", None)
    iommu, card = server.run("--bind", GPU, CARD)[1]["missing"]
    assert "VT-d or AMD-Vi" in iommu and f"no PCI device {CARD}" in card and not server.taken


def test_verify_names_a_card_that_its_driver_still_has(server: Server) -> None:
    def verify() -> None:
        host = SimpleNamespace(
            run=lambda command: SimpleNamespace(rc=0, stdout=""),
            check_output=lambda command: json.dumps(server.run(*command.split()[1:])[1]),
        )
        given = {"hardware_passthrough": [GPU], "hardware_needed_cards": ["eno1"]}
        test_hardware.test_pci_devices(host, given)

    server.device("41:00.0", GPU, "030200", 1, "vfio-pci")
    verify()
    server.device("81:00.0", GPU, "030200", 2, "nouveau")
    with pytest.raises(AssertionError, match=r"vfio-pci does not have 0000:81:00\.0"):
        verify()
