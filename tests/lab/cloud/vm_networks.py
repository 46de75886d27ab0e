"""The lifecycle of two VMs that have a NIC on each network of bonded_site.py."""

from __future__ import annotations

import base64
import json
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

from tests.lab.cloud.bonded_site import GUEST_VLAN, NETWORKS
from tests.lab.cloud.cloud import LabCloud, until
from tests.lab.cloud.network import SERVICE_BRIDGE
from tests.lab.cloud.variants import HOSTS
from tests.lab.cloud.vm import DONE, POWEROFF, RUNNING, Vm
from tests.lab.runs import log_progress
from tests.support.network import frames

_NICS_SCRIPT = Path(__file__).with_name("nics.sh")
_DEVICES = {network: f"eth{index}" for index, network in enumerate(NETWORKS)}
#: The untagged frame is sent last: once it has arrived, any tagged frame would have arrived, too.
_TAGS_FROM_VMS = [
    *(tag for vlan in (0, 30, 74, GUEST_VLAN) for tag in frames.vlan_tag_variants(vlan)),
    frames.UNTAGGED,
]
_TAGS_FROM_SWITCH = [
    *frames.vlan_tag_variants(0),
    *frames.vlan_tag_variants(GUEST_VLAN),
    frames.UNTAGGED,
]
_PORTS_WITHOUT_VMS = {
    "eno1": "bond0",
    "eno2": "bond0",
    "bond0": "br-service",
    "bond0.30": "br-vlan30",
    "bond0.40": "br-trunk",
}
_TRAFFIC_TIMEOUT_S = 300


def _running_vm(cloud: LabCloud, name: str, host_id: str) -> Vm:
    """Return the running VM of this name; create it on the host, or resume it, if needed."""
    vm = next((vm for vm in Vm.all(cloud) if vm.info_text("NAME") == name), None)
    if vm is None:
        nics = "".join(f'NIC=[NETWORK="{network}"]\n' for network in NETWORKS)
        return Vm.start(cloud, name, f'{nics}SCHED_REQUIREMENTS="ID = {host_id}"')
    if not vm.hosts_with_a_process():
        # The lab was shut down between two stages.
        vm.await_state(POWEROFF)
        vm.act("resume", RUNNING)
    vm.await_login()
    return vm


def _two_vms(cloud: LabCloud) -> list[Vm]:
    """Return two running VMs on different hosts, with their NICs up and /frames installed."""
    cloud.await_hosts()
    program = base64.encodebytes(frames.build(cloud.folder).read_bytes()).decode()
    host_ids = [host.findtext("ID", "") for host in cloud.read("hostpool.info")]
    vms = [_running_vm(cloud, f"peer{host_id}", host_id) for host_id in host_ids]
    for vm in vms:
        if not vm.shell("test ! -x /frames || echo prepared"):
            vm.shell("sh -s up", _NICS_SCRIPT.read_text())
            vm.shell("base64 -d >/frames && chmod +x /frames", program)
    if vms[0].host() == vms[1].host():
        _migrate(vms[0])
    return vms


def _migrate(vm: Vm) -> None:
    """Live-migrate a VM to the other host."""
    source = vm.host()
    vm.cloud.cli(f"onevm migrate --live {vm.id} {vm.other_host_id()}")
    vm.await_login()
    assert vm.host() != source, vm.info_text("USER_TEMPLATE/ERROR")


def _await_pings(sender: Vm, receiver: Vm) -> None:
    """Wait until the sender can ping every NIC of the receiver."""
    addresses = " ".join(nic.findtext("IP", "") for nic in receiver.info().findall("TEMPLATE/NIC"))

    def all_answer() -> bool:
        failed = sender.shell(f"sh -s ping {addresses}", _NICS_SCRIPT.read_text()).split()
        log_progress(f"NICs without an answer: {failed}")
        return not failed

    until(f"the VMs reach each other on {_DEVICES}", all_answer, limit_s=_TRAFFIC_TIMEOUT_S)


def _expected_frames(sender: Vm, receiver: Vm) -> dict[str, set[tuple[str, str]]]:
    """Return, for each frame label, the (NIC, tags) on which the receiver must see it.

    A label names the frame's origin: "switch" or "VMID-NETWORK". The receiver must not see its own
    frames. Only the trunk network passes a tag, that of the guest VLAN.
    """
    expected = {"switch": {(_DEVICES["service"], frames.UNTAGGED)}}
    for network, device in _DEVICES.items():
        expected[f"{receiver.id}-{network}"] = set()
        expected[f"{sender.id}-{network}"] = {(device, frames.UNTAGGED)}
    expected[f"{sender.id}-trunk"].add((_DEVICES["trunk"], frames.vlan_tag_variants(GUEST_VLAN)[0]))
    return expected


def _send_frames(program: Path, vms: list[Vm]) -> None:
    """Send labelled frames with various VLAN tags from the switch and from every VM NIC."""
    subprocess.run([program, "send", SERVICE_BRIDGE, "switch", *_TAGS_FROM_SWITCH], check=True)
    for vm in vms:
        commands = (
            f"/frames send {device} {vm.id}-{network} {' '.join(_TAGS_FROM_VMS)}\n"
            for network, device in _DEVICES.items()
        )
        vm.shell("sh -e", "".join(commands))


def _check_traffic(cloud: LabCloud, vms: list[Vm]) -> None:
    """Assert that each NIC reaches only its peer on the same network, with any VLAN tags.

    Each VM and the lab's switch send labelled frames, and log what they receive. Sending is
    repeated until all allowed frames have arrived. Any other frame is a leak.
    """
    _await_pings(*vms)
    program = cloud.folder / "frames"
    switch_log = cloud.folder / "frames-switch.log"
    logs = {vm.id: cloud.folder / f"frames-{vm.id}.log" for vm in vms}
    expectations = [
        (logs[receiver.id], label, expected)
        for sender, receiver in (vms, vms[::-1])
        for label, expected in _expected_frames(sender, receiver).items()
    ]

    def have_arrived() -> bool:
        missing = [
            label
            for log, label, expected in expectations
            if expected - frames.received_frames(log.read_text(), label)
        ]
        if missing:
            log_progress(f"sending frames for {missing}")
            _send_frames(program, vms)
        return not missing

    with ExitStack() as listeners:
        listeners.enter_context(frames.listening(switch_log, program))
        for vm in vms:
            listeners.enter_context(frames.listening(logs[vm.id], *vm._ssh("/frames")))
        until("the allowed frames arrive", have_arrived, limit_s=_TRAFFIC_TIMEOUT_S)
    for log, label, expected in expectations:
        leaked = frames.received_frames(log.read_text(), label) - expected
        assert not leaked, f"{log}: frames from {label} have arrived as {leaked}"
    for vm in vms:
        tags = {
            tags for _, tags in frames.received_frames(switch_log.read_text(), f"{vm.id}-service")
        }
        assert tags == {frames.UNTAGGED}, f"VM {vm.id} has sent {tags} to the switch"


def _check_empty_host(cloud: LabCloud, host: str) -> None:
    """Check that a host without VMs has only its own bridge ports and is still reachable."""

    def has_only_its_ports() -> bool:
        links = json.loads(cloud.output_of(host, "ip -json link show"))
        ports = {link["ifname"]: link["master"] for link in links if "master" in link}
        log_progress(f"{host} has the ports {ports}")
        return ports == _PORTS_WITHOUT_VMS

    until(
        f"{host} has the ports {_PORTS_WITHOUT_VMS}", has_only_its_ports, limit_s=_TRAFFIC_TIMEOUT_S
    )
    # Test the bond directly, as the lab's SSH connection bypasses it.
    socket.create_connection((cloud.model.resolved[host].address, 22), _TRAFFIC_TIMEOUT_S).close()


def isolation(cloud: LabCloud) -> None:
    """Traffic between two VMs stays within each virtual network."""
    _check_traffic(cloud, _two_vms(cloud))


def nic_migration(cloud: LabCloud) -> None:
    """Networks stay connected and isolated when a VM live-migrates away and back."""
    vms = _two_vms(cloud)
    source = vms[0].host()
    _migrate(vms[0])
    _check_empty_host(cloud, source)
    _check_traffic(cloud, vms)
    _migrate(vms[0])
    _check_traffic(cloud, vms)


def redeploy(cloud: LabCloud) -> None:
    """Rerunning the base, network and opennebula stages does not disturb VM traffic.

    The roles of a stage selected with ``--stage`` run even if nothing has changed.
    """
    vms = _two_vms(cloud)
    cloud.b2ct("deploy", HOSTS[0], "--stage=base", "--stage=network")
    cloud.b2ct("deploy", cloud.front_end(), "--stage=opennebula")
    _check_traffic(cloud, vms)


def network_restart(cloud: LabCloud) -> None:
    """VM traffic works and stays isolated after networkd and nftables are restarted."""

    def is_configured() -> bool:
        outputs = [cloud.answer(host, "networkctl list --no-legend 'bond0*'") for host in HOSTS]
        return all((output or "").count("configured") == 3 for output in outputs)

    vms = _two_vms(cloud)
    for host in HOSTS:
        cloud.output_of(host, "systemctl restart systemd-networkd nftables")
        # This waits for the job that the nftables restart has triggered.
        cloud.output_of(host, "systemctl start b2ct-guests")
    until(
        "networkd has configured the bond and two VLANs", is_configured, limit_s=_TRAFFIC_TIMEOUT_S
    )
    _check_traffic(cloud, vms)


def last_vm(cloud: LabCloud) -> None:
    """When the last VM is terminated, OpenNebula removes only its own network devices."""
    for vm in _two_vms(cloud):
        vm.act("terminate-hard", DONE)
    for host in HOSTS:
        _check_empty_host(cloud, host)
    cloud.await_hosts()
