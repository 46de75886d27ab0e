"""An ordinary user's VM reaches no service of the hosts, and cannot pass for its neighbour."""

from __future__ import annotations

import base64
import ipaddress
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from b2ct.shared.node.vms import POWEROFF
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FRONTEND_IP, run, run_on
from tests.opennebula.node_ports import PORTS_FOR_VMS, reached_ports
from tests.opennebula.tenant import Tenant, unique
from tests.support.waiting import until

HYPERVISORS = {"node1": "10.89.0.21", "node2": "10.89.0.22"}
MIGRATION_PORT = 49215
MONITORING_PORT = 4124
CLOSED_PORT = 8000
SSH_ONLY = """
RULE = [PROTOCOL = TCP, RULE_TYPE = inbound, RANGE = 22]
RULE = [PROTOCOL = ALL, RULE_TYPE = outbound]
"""
#: Prints the ways to log in that a VNC server offers (RFC 6143, section 7.1.2).
VNC_SCRIPT = """import socket, sys
with socket.create_connection(sys.argv[1:], 30) as server, server.makefile("rb") as reply:
    server.sendall(reply.read(12))
    print(*reply.read(reply.read(1)[0]))"""
VNC_PASSWORD = "2"
HELD_STEP = """#!/bin/sh
while [ -e "$0.held" ]; do sleep 1; done
exec "$0" "$@"
"""


@contextmanager
def observing(*arguments: object) -> Iterator[list[str]]:
    """Run files/observe.py on the front-end. After the block, the list holds its observations."""
    argv = ["podman", "exec", "-i", "control1", "observe", *map(str, arguments)]
    with subprocess.Popen(
        argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout.readline() == "started\n"
        observations = []
        yield observations
        observations += process.communicate()[0].split()


def connects(node: str, address: str, port: int) -> bool:
    script = f"timeout 5 bash -c ': </dev/tcp/{address}/{port}' && echo yes || echo no"
    return run_on(node, script) == "yes\n"


def in_guest(guest: Guest, script: str) -> str:
    result = guest.ssh(f"set -e; {script}")
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


def hex_of(address: str) -> str:
    return ipaddress.ip_address(address).packed.hex()


def sent_by(mac: str, frames: list[str]) -> list[str]:
    return [frame for frame in frames if frame[12:24] == mac.replace(":", "")]


def link_local_address(guest: Guest) -> str:
    return in_guest(guest, "ip -6 address show eth0").split("inet6 ")[1].partition("/")[0]


def test_vm_reaches_no_port_for_migration_consoles_or_monitoring(
    bea: Tenant, beas_vm: Guest, carls_vm: Guest
) -> None:
    """Each port is open to the node that needs it. A test server stands in for a migration."""
    assert carls_vm.reaches(FRONTEND_IP, 443)
    assert connects("node1", FRONTEND_IP, MONITORING_PORT)
    assert not carls_vm.reaches(FRONTEND_IP, MONITORING_PORT)

    host = HYPERVISORS[bea.host_of(beas_vm.id)]
    console_port = int(beas_vm.xml_value("TEMPLATE/GRAPHICS/PORT"))
    assert connects("control1", host, console_port)
    assert not carls_vm.reaches(host, console_port)

    for (node, address), peer in zip(HYPERVISORS.items(), reversed(HYPERVISORS), strict=True):
        serve = f"systemd-socket-activate --listen={MIGRATION_PORT} --accept true"
        run_on(node, f"systemd-run --collect --unit=listener {serve}")
        try:
            until("its peer connects", partial(connects, peer, address, MIGRATION_PORT), 60)
            assert not carls_vm.reaches(address, MIGRATION_PORT)
        finally:
            run_on(node, "systemctl stop listener")


def test_vm_reaches_only_the_web_server_of_all_that_listens_on_the_nodes(carls_vm: Guest) -> None:
    assert reached_ports(carls_vm) == PORTS_FOR_VMS


def test_console_has_a_password_although_nobody_asked_for_one(
    carl: Tenant, carls_vm: Guest
) -> None:
    """The template has no password, and the owner then removes the one that the VM got."""

    def logins_offered() -> list[str]:
        host = HYPERVISORS[carl.host_of(carls_vm.id)]
        port = carls_vm.xml_value("TEMPLATE/GRAPHICS/PORT")
        as_nobody = ("podman", "exec", "--user=nobody", "control1")
        return run(*as_nobody, "python3", "-c", VNC_SCRIPT, host, port).split()

    assert logins_offered() == [VNC_PASSWORD]
    graphics = 'GRAPHICS=[TYPE=VNC,LISTEN="0.0.0.0",PASSWD="",RANDOM_PASSWD=NO]'
    carl.call("one.vm.updateconf", carls_vm.id, graphics, 1)
    carl.power_off(carls_vm.id)
    carl.resume(carls_vm.id)
    assert logins_offered() == [VNC_PASSWORD]
    assert carl.vm(carls_vm.id).findtext("TEMPLATE/GRAPHICS/PASSWD")


def test_vm_announces_only_its_own_ipv4_address(beas_vm: Guest, carls_vm: Guest) -> None:
    borrowed = f"{beas_vm.address}/32 dev eth0"
    with observing("frames") as frames:
        in_guest(carls_vm, f"ip address add {borrowed}")
        for address in (beas_vm.address, carls_vm.address):
            carls_vm.ssh(f"arping -U -c 2 -I eth0 -s {address} {address}")
        carls_vm.ssh(f"ping -c 1 -W 1 -I {beas_vm.address} {FRONTEND_IP}")
        in_guest(carls_vm, f"ip address del {borrowed}")
    sent = sent_by(carls_vm.xml_value("TEMPLATE/NIC/MAC"), frames)
    announced = {frame[56:64] for frame in sent if frame[24:28] == "0806"}
    assert announced == {hex_of(carls_vm.address)}
    assert {frame[52:60] for frame in sent if frame[24:28] == "0800"} == announced


def test_vm_announces_only_its_own_ipv6_address(beas_vm: Guest, carls_vm: Guest) -> None:
    """With ndisc_notify, Linux sends a neighbour advertisement for each new address."""
    own, borrowed = link_local_address(carls_vm), link_local_address(beas_vm)
    with observing("frames") as frames:
        in_guest(
            carls_vm,
            "sysctl -w net.ipv6.conf.eth0.ndisc_notify=1 net.ipv6.conf.eth0.accept_dad=0;"
            f" ip address add {borrowed}/64 dev eth0; ip address del {own}/64 dev eth0; sleep 2;"
            f" ip address add {own}/64 dev eth0; ip address del {borrowed}/64 dev eth0; sleep 2",
        )
    sent = sent_by(carls_vm.xml_value("TEMPLATE/NIC/MAC"), frames)
    # ICMPv6's type 136 follows the headers of Ethernet and IPv6.
    advertisements = [frame for frame in sent if (frame[24:28], frame[108:110]) == ("86dd", "88")]
    assert {frame[124:156] for frame in advertisements} == {hex_of(own)}


def test_vm_sends_only_with_its_own_mac_address(beas_vm: Guest, carls_vm: Guest) -> None:
    own, borrowed = (vm.xml_value("TEMPLATE/NIC/MAC") for vm in (carls_vm, beas_vm))
    announce = f"arping -U -c 2 -I eth0 {carls_vm.address} || true"
    steps = [f"ip link set eth0 address {mac}; {announce}" for mac in (borrowed, own)]
    with observing("frames") as frames:
        in_guest(carls_vm, "; ".join(steps))
    announcements = [frame for frame in frames if frame[56:64] == hex_of(carls_vm.address)]
    assert sent_by(own, announcements) and not sent_by(borrowed, announcements)


@pytest.fixture(scope="module")
def shielded(bea: Tenant) -> Iterator[Guest]:
    """Yield a VM of bea's that listens on a port which its only security group does not open."""
    group_id = bea.call("one.secgroup.allocate", f"NAME={unique('ssh')}{SSH_ONLY}")
    user_data = base64.b64encode(f"nc -ll -p {CLOSED_PORT} -e true &".encode()).decode()
    context = f'NETWORK=YES,SSH_PUBLIC_KEY="$USER[SSH_PUBLIC_KEY]",USERDATA="{user_data}"'
    guest = bea.wait_for_guest(bea.instantiate(f"CONTEXT=[{context}]"))
    assert connects("control1", guest.address, CLOSED_PORT)
    bea.call("one.vm.attachsg", guest.id, 0, group_id)
    bea.call("one.vm.detachsg", guest.id, 0, 0)
    until("the port is closed", lambda: not connects("control1", guest.address, CLOSED_PORT), 120)
    yield guest
    bea.call("one.vm.action", "terminate-hard", guest.id)


@contextmanager
def port_stays_closed(guest: Guest) -> Iterator[None]:
    """Try the closed port throughout the block, and until the guest accepts logins again."""
    with observing("port", guest.address, CLOSED_PORT) as attempts:
        yield
        guest.wait_for_ssh()
    assert set(attempts) == {"closed"}
    assert guest.reaches("127.0.0.1", CLOSED_PORT)


def test_port_stays_closed_while_security_groups_change(bea: Tenant, shielded: Guest) -> None:
    """No call waits for the driver of the one before. The last group opens a second port."""
    rule = "RULE=[PROTOCOL=TCP,RULE_TYPE=inbound,RANGE=8001]"
    group_id = bea.call("one.secgroup.allocate", f"NAME={unique('other')}\n{rule}")
    in_guest(shielded, "setsid nc -ll -p 8001 -e true </dev/null >/dev/null 2>&1 &")
    with port_stays_closed(shielded):
        for verb in ("attach", "detach", "attach", "detach", "attach"):
            bea.call(f"one.vm.{verb}sg", shielded.id, 0, group_id)
        until("no driver runs", lambda: not network_drivers(bea.host_of(shielded.id)), pause_s=2)
        until("the second port opens", partial(connects, "control1", shielded.address, 8001), 120)


def network_drivers(node: str) -> str:
    return run_on(node, "ps -e -o args | grep '[/]var/tmp/one/vnm/' || true")


def test_port_stays_closed_while_its_vm_boots(bea: Tenant, shielded: Guest) -> None:
    """OpenNebula adds a VM's rules in the step ``post``. That is held until the guest listens."""
    host = bea.host_of(shielded.id)
    step = f"/var/tmp/one/vnm/{shielded.xml_value('TEMPLATE/NIC/VN_MAD')}/post"
    # A queued change of security groups then leaves an error on the VM, so only its state counts.
    bea.call("one.vm.action", "poweroff-hard", shielded.id)
    until("it is off", lambda: shielded.xml_value("STATE") == str(POWEROFF), pause_s=2)
    run_on(host, f"mv {step} {step}.held; install /dev/stdin {step}", stdin=HELD_STEP)
    try:
        with port_stays_closed(shielded):
            bea.call("one.vm.action", "resume", shielded.id)
    finally:
        run_on(host, f"mv {step}.held {step}")
    until("it runs", lambda: shielded.xml_value("LCM_STATE") == "3", pause_s=2)


def test_port_stays_closed_after_a_flush_and_status_reports_it(
    bea: Tenant, shielded: Guest
) -> None:
    host = bea.host_of(shielded.id)
    with port_stays_closed(shielded):
        run_on(host, "nft flush ruleset")
    assert "were lost" in run("b2ct", "status", "torino")
