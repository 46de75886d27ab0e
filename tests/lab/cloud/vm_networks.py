"""The lifecycle of two VMs that have a NIC on each network of bonded_site.py."""

from __future__ import annotations

import base64
import json
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

from tests.lab.cloud.bonded_site import GUEST_VLAN, NETWORKS
from tests.lab.cloud.cloud import Cloud, until
from tests.lab.cloud.network import SERVICE_BRIDGE
from tests.lab.cloud.variants import HOSTS
from tests.lab.cloud.vm import DONE, POWEROFF, RUNNING, Vm
from tests.lab.runs import told
from tests.support.network import frames

_NICS = Path(__file__).with_name("nics.sh")
_DEVICES = {network: f"eth{number}" for number, network in enumerate(NETWORKS)}
#: The untagged frame comes last: when it has arrived, the others have had their chance.
_FROM_VMS = [
    *(tag for vlan in (0, 30, 74, GUEST_VLAN) for tag in frames.vlan_tag_variants(vlan)),
    frames.UNTAGGED,
]
_FROM_SWITCH = [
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
_TRAFFIC_S = 300


def _running_vm(cloud: Cloud, name: str, host_id: str) -> Vm:
    vm = next((vm for vm in Vm.all(cloud) if vm.shown("NAME") == name), None)
    if vm is None:
        nics = "".join(f'NIC=[NETWORK="{network}"]\n' for network in NETWORKS)
        return Vm.start(cloud, name, f'{nics}SCHED_REQUIREMENTS="ID = {host_id}"')
    if not vm.hosts_with_a_process():
        # The lab was shut down between two stages.
        vm.await_state(POWEROFF)
        vm.act("resume", RUNNING)
    vm.await_login()
    return vm


def _two_vms(cloud: Cloud) -> list[Vm]:
    """Return a running VM on each host."""
    cloud.await_hosts()
    program = base64.encodebytes(frames.build(cloud.folder).read_bytes()).decode()
    host_ids = [host.findtext("ID", "") for host in cloud.read("hostpool.info")]
    vms = [_running_vm(cloud, f"peer{host_id}", host_id) for host_id in host_ids]
    for vm in vms:
        if not vm.shell("test ! -x /frames || echo prepared"):
            vm.shell("sh -s up", _NICS.read_text())
            vm.shell("base64 -d >/frames && chmod +x /frames", program)
    if vms[0].host() == vms[1].host():
        _migrate(vms[0])
    return vms


def _migrate(vm: Vm) -> None:
    source = vm.host()
    vm.cloud.cli(f"onevm migrate --live {vm.id} {vm.other_host()}")
    vm.await_login()
    assert vm.host() != source, vm.shown("USER_TEMPLATE/ERROR")


def _await_pings(sender: Vm, receiver: Vm) -> None:
    addresses = " ".join(nic.findtext("IP", "") for nic in receiver.info().findall("TEMPLATE/NIC"))

    def all_answer() -> bool:
        failed = sender.shell(f"sh -s ping {addresses}", _NICS.read_text()).split()
        told(f"NICs without an answer: {failed}")
        return not failed

    until(f"the VMs reach each other on {_DEVICES}", all_answer, limit_s=_TRAFFIC_S)


def _expected_frames(sender: Vm, receiver: Vm) -> dict[str, set[tuple[str, str]]]:
    """Return by label the NICs and tags with which a VM must hear frames."""
    expected = {"switch": {(_DEVICES["service"], frames.UNTAGGED)}}
    for network, device in _DEVICES.items():
        expected[f"{receiver.id}-{network}"] = set()
        expected[f"{sender.id}-{network}"] = {(device, frames.UNTAGGED)}
    expected[f"{sender.id}-trunk"].add((_DEVICES["trunk"], frames.vlan_tag_variants(GUEST_VLAN)[0]))
    return expected


def _send_frames(program: Path, vms: list[Vm]) -> None:
    subprocess.run([program, "send", SERVICE_BRIDGE, "switch", *_FROM_SWITCH], check=True)
    for vm in vms:
        commands = (
            f"/frames send {device} {vm.id}-{network} {' '.join(_FROM_VMS)}\n"
            for network, device in _DEVICES.items()
        )
        vm.shell("sh -e", "".join(commands))


def _check_traffic(cloud: Cloud, vms: list[Vm]) -> None:
    """Each NIC reaches the other VM's on its network and nothing else, whatever the tags."""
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
            told(f"sending frames for {missing}")
            _send_frames(program, vms)
        return not missing

    with ExitStack() as listeners:
        listeners.enter_context(frames.listening(switch_log, program))
        for vm in vms:
            listeners.enter_context(frames.listening(logs[vm.id], *vm._ssh("/frames")))
        until("the allowed frames arrive", have_arrived, limit_s=_TRAFFIC_S)
    for log, label, expected in expectations:
        leaked = frames.received_frames(log.read_text(), label) - expected
        assert not leaked, f"{log}: frames from {label} have arrived as {leaked}"
    for vm in vms:
        tags = {
            tags for _, tags in frames.received_frames(switch_log.read_text(), f"{vm.id}-service")
        }
        assert tags == {frames.UNTAGGED}, f"VM {vm.id} has sent {tags} to the switch"


def _check_empty_host(cloud: Cloud, host: str) -> None:
    """OpenNebula has removed its own devices, and none of the host's."""

    def has_only_its_ports() -> bool:
        links = json.loads(cloud.said(host, "ip -json link show"))
        ports = {link["ifname"]: link["master"] for link in links if "master" in link}
        told(f"{host} has the ports {ports}")
        return ports == _PORTS_WITHOUT_VMS

    until(f"{host} has the ports {_PORTS_WITHOUT_VMS}", has_only_its_ports, limit_s=_TRAFFIC_S)
    # The lab's own ssh does not use the bond.
    socket.create_connection((cloud.model.resolved[host].address, 22), _TRAFFIC_S).close()


def isolation(cloud: Cloud) -> None:
    _check_traffic(cloud, _two_vms(cloud))


def nic_migration(cloud: Cloud) -> None:
    vms = _two_vms(cloud)
    source = vms[0].host()
    _migrate(vms[0])
    _check_empty_host(cloud, source)
    _check_traffic(cloud, vms)
    _migrate(vms[0])
    _check_traffic(cloud, vms)


def redeploy(cloud: Cloud) -> None:
    """The roles of a selected stage run although nothing has changed."""
    vms = _two_vms(cloud)
    cloud.b2ct("deploy", HOSTS[0], "--stage=base", "--stage=network")
    cloud.b2ct("deploy", cloud.front_end(), "--stage=opennebula")
    _check_traffic(cloud, vms)


def network_restart(cloud: Cloud) -> None:
    def is_configured() -> bool:
        answers = [cloud.answer(host, "networkctl list --no-legend 'bond0*'") for host in HOSTS]
        return all((answer or "").count("configured") == 3 for answer in answers)

    vms = _two_vms(cloud)
    for host in HOSTS:
        cloud.said(host, "systemctl restart systemd-networkd nftables")
        # Waits for the job that the restart of nftables has begun.
        cloud.said(host, "systemctl start b2ct-guests")
    until("networkd has configured the bond and two VLANs", is_configured, limit_s=_TRAFFIC_S)
    _check_traffic(cloud, vms)


def last_vm(cloud: Cloud) -> None:
    for vm in _two_vms(cloud):
        vm.act("terminate-hard", DONE)
    for host in HOSTS:
        _check_empty_host(cloud, host)
    cloud.await_hosts()
