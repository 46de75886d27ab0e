"""Test which VMs, networks and disks a lab plans for a site, and which settings it rejects."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.errors import B2ctError, ProblemsError
from b2ct.lab.golden import hardware_shape
from b2ct.lab.plan import plan_lab
from b2ct.lab.qemu import GuestResources, Wire, guest_argv
from b2ct.lab.settings import Settings, read_settings
from b2ct.load import load_site
from b2ct.model import ReleaseId, Site
from b2ct.model.clusters.san import San

SITES = Path(__file__).resolve().parents[2] / "lab/sites"
EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"

LUN = {"lun0": {"size": "1GiB", "wwid": "350000b2c70000001"}}


def lab_settings(**values: object) -> Settings:
    return Settings.model_validate(values)


def guest_resources(**overrides: object) -> GuestResources:
    """Return sample paths and ports for a guest's QEMU command line, with these overrides."""
    defaults = {
        "lab": "x", "accel": "tcg", "kernel": Path("/i/vmlinuz"), "initrd": Path("/i/initrd"),
        "root": Path("/l/root.qcow2"), "own": Path("/l/own.raw"), "luns": Path("/l/luns"),
        "console_log": Path("/l/console.log"), "sockets": Path("/s"), "ssh_port": 4022,
        "wires": (Wire("239.1.2.3", 4000), Wire("239.1.2.4", 4001)),
    }  # fmt: skip
    return GuestResources(**{**defaults, **overrides})  # type: ignore[arg-type]


def test_each_network_becomes_a_segment_and_a_nic_per_guest() -> None:
    """A segment is a virtual LAN between the lab's VMs; a NIC refers to it by index."""
    lab_plan = plan_lab(load_site(SITES / "san3"), read_settings(SITES / "san3/site.yml"))
    assert [guest.name for guest in lab_plan.guests] == ["node1", "node2", "node3"]
    assert lab_plan.segments == (("service",), ("private",))
    nics_by_guest = {
        guest.name: [(nic.name, nic.segment) for nic in guest.nics] for guest in lab_plan.guests
    }
    assert nics_by_guest["node2"] == [("lan0", 0), ("lan1", 1)]
    macs = [nic.mac for guest in lab_plan.guests for nic in guest.nics]
    assert len(set(macs)) == 6
    assert [disk.wwn for disk in lab_plan.disks] == ["0x50000b2c70000001"]


def test_sbd_site_gets_shared_disk_and_watchdog_on_listed_node() -> None:
    """lab.yml lists only node1 under ``watchdogs``; i6300esb is QEMU's watchdog device."""
    lab_plan = plan_lab(load_site(SITES / "sbd2"), read_settings(SITES / "sbd2/site.yml"))
    assert [(disk.wwn, disk.paths) for disk in lab_plan.disks] == [("0x50000b2c70000001", 1)]
    command_lines = {
        guest.name: " ".join(guest_argv(guest, guest_resources())) for guest in lab_plan.guests
    }
    assert "-device i6300esb -action watchdog=reset" in command_lines["node1"]
    assert "i6300esb" not in command_lines["node2"]
    # A VM with a watchdog device is saved separately from a VM without.
    first, second = (hardware_shape(guest) for guest in lab_plan.guests)
    assert first == {**second, "watchdog": True}
    with pytest.raises(B2ctError, match="'node7', which is not a node"):
        plan_lab(load_site(SITES / "sbd2"), lab_settings(watchdogs=["node7"]))


def test_networks_that_share_a_bond_share_a_segment() -> None:
    """A segment is a virtual LAN of the lab. The guests keep the NICs and volumes of site.yml."""
    site = load_site(EXAMPLE)
    (guest,) = plan_lab(site, lab_settings(nodes=["cache1"])).guests
    assert [(nic.name, nic.mac) for nic in guest.nics] == [("eno1", "52:54:00:20:02:11")]
    install = site.install.model_copy(update={"release": ReleaseId.DEBIAN_12})
    debian = site.narrowed(site.nodes).model_copy(update={"install": install})
    lab_plan = plan_lab(debian, lab_settings(nodes=["control1", "node1"]))
    # control1 has service and public on one bond, which merges them with private in one segment.
    assert lab_plan.segments == (("private", "public", "service"),)
    assert [nic.name for nic in lab_plan.guests[0].nics] == ["eno1", "eno2"]
    assert lab_plan.guests[0].volumes == {"database": 100 << 30, "images": 150 << 30}


def test_non_debian_release_is_refused() -> None:
    with pytest.raises(B2ctError, match="control1 runs almalinux-9; a lab has VMs with debian"):
        plan_lab(load_site(EXAMPLE), lab_settings())


def test_an_unknown_node_is_refused() -> None:
    with pytest.raises(B2ctError, match="'control9', which is not a node") as error:
        plan_lab(load_site(SITES / "ha2"), lab_settings(nodes=["control9"]))
    assert "control" in error.value.hint


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("memory: 100\n", "lab.yml:1: memory: '100' is too small; the minimum is 384"),
        ("memory: 512\nluns:\n  a: {size: 1GiB, wwid: '3600a'}\n",
         "lab.yml:3: luns.a.wwid: '3600a' is not valid; write 35 and 15 digits"),
        ("luns:\n  a: {size: 1, wwid: '350000b2c70000001'}\n",
         "lab.yml:2: luns.a.size: 1 has no unit"),
        ("cpu: 2\n", "lab.yml:1: cpu: unknown setting 'cpu'; did you mean 'cpus'?"),
        ("- 1\n", "has no settings"),
    ],
)  # fmt: skip
def test_invalid_lab_yml_is_reported_with_line_and_reason(
    tmp_path: Path, text: str, message: str
) -> None:
    (tmp_path / "lab.yml").write_text(text)
    with pytest.raises(B2ctError) as error:
        read_settings(tmp_path / "site.yml")
    problems = error.value.problems if isinstance(error.value, ProblemsError) else [error.value]
    assert message in "\n".join(map(str, problems))


def test_missing_lab_yml_gives_default_settings(tmp_path: Path) -> None:
    assert read_settings(tmp_path / "site.yml") == Settings.model_validate({})


@pytest.mark.parametrize("accel", ["tcg", "kvm"])
def test_only_an_emulated_cpu_lacks_cmpxchg16b(accel: str) -> None:
    """QEMU 7.2 can corrupt the flags in this instruction, which crashes Debian 13's kernel."""
    guest = plan_lab(load_site(SITES / "ha2"), lab_settings()).guests[0]
    command_line = guest_argv(guest, guest_resources(accel=accel))
    features = command_line[command_line.index("-cpu") + 1].split(",")
    assert ("-cx16" in features) == (accel == "tcg")


def test_shared_disk_is_attached_to_one_controller_per_path() -> None:
    guest = plan_lab(load_site(SITES / "ha2"), lab_settings(luns=LUN)).guests[0]
    command_line = guest_argv(guest, guest_resources())
    devices = [
        command_line[index + 1] for index, arg in enumerate(command_line) if arg == "-device"
    ]
    disks = [device for device in devices if device.startswith("scsi-hd")]
    assert [device.split("bus=")[1].split(",")[0] for device in disks] == ["path0.0", "path1.0"]
    assert all("wwn=0x50000b2c70000001" in disk and "share-rw=on" in disk for disk in disks)
    file_args = [
        arg for arg in command_line if arg.startswith("driver=file,filename=/l/luns/lun0.raw")
    ]
    assert len(file_args) == 2
    assert all("locking=off" in file_arg for file_arg in file_args)


def test_qemu_command_line_has_netdev_per_nic_and_no_secret() -> None:
    guest = plan_lab(load_site(SITES / "ha2"), lab_settings()).guests[1]
    command_line = " ".join(guest_argv(guest, guest_resources()))
    assert "user,id=net-host,hostfwd=tcp:127.0.0.1:4022-:22" in command_line
    assert "socket,id=net-lan1,mcast=239.1.2.4:4001,localaddr=127.0.0.1" in command_line
    assert "serial=b2ctown" in command_line  # the backing disk for DRBD
    assert "token" not in command_line
    assert "password" not in command_line


def _site_with_lun(wwid: str) -> Site:
    """Return the site san3 with a three-path LUN that is defined only in site.yml."""
    site = load_site(SITES / "san3")
    san = San.model_validate(
        {"transport": "attached", "luns": {"lun0": {"wwid": wwid, "paths": 3}}}
    )
    return site.narrowed(site.nodes).model_copy(update={"san": san})


def test_lab_disk_takes_wwid_and_paths_from_site_yml() -> None:
    disks = plan_lab(
        _site_with_lun("350000b2c7000000a"), lab_settings(luns={"lun0": {"size": "1GiB"}})
    ).disks
    assert [(disk.wwid, disk.wwn, disk.paths) for disk in disks] == [
        ("350000b2c7000000a", "0x50000b2c7000000a", 3)
    ]


@pytest.mark.parametrize(
    ("wwid", "lun", "message"),
    [
        ("3" + "6" * 32, {}, "which no disk of QEMU can have"),
        ("350000b2c7000000a", {"wwid": "350000b2c70000001"}, "in lab.yml, but 350000b2c7000000a"),
    ],
)
def test_unsupported_or_conflicting_wwid_is_refused(
    wwid: str, lun: dict[str, str], message: str
) -> None:
    with pytest.raises(B2ctError, match=message):
        plan_lab(_site_with_lun(wwid), lab_settings(luns={"lun0": {"size": "1GiB", **lun}}))


def test_a_disk_without_a_wwid_is_refused() -> None:
    with pytest.raises(B2ctError, match="the disk lun7 has no WWID"):
        plan_lab(load_site(SITES / "ha2"), lab_settings(luns={"lun7": {"size": "1GiB"}}))
