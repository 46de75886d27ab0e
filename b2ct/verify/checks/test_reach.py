"""Whether the site is closed to the virtual machines behind NAT, tried from their network."""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.derived.equipment import SSH_PORT, Endpoint, equipment, ipv4
from b2ct.derived.reach import spare_address
from b2ct.model import Site
from b2ct.opennebula.frontend import is_active
from b2ct.opennebula.trial import on_hypervisor
from b2ct.verify.job import TRIAL, Job
from b2ct.verify.model import Trial

GROUPS = ("vm_network",)
UNITS = ("b2ct-vm-gateway",)
# It takes seconds, so `b2ct deploy` does not run it.
ROLES = ()

#: Plays a machine on the bridge, and prints the targets that answer, be it with a refusal. The
#: gateway itself rejects with an ICMP error. The kernel removes the machine when the program ends.
KNOCK = (
    "import ctypes, errno, json, os, select, signal, socket, subprocess, sys, time\n"
    "_CLONE_NEWNET = 0x40000000\n"
    + inspect.getsource(on_hypervisor.join)
    + r"""
signal.alarm(25)
bridge, own, gateway = sys.argv[1:4]
join(bridge, own, gateway)
subprocess.run(["ip", "route", "add", "default", "via", gateway], check=True)
echo = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
for _ in range(5):
    echo.sendto(bytes.fromhex("0800 f7ff 0000 0000"), (gateway, 0))
    if select.select([echo], [], [], 1)[0] and echo.recv(99)[20] == 0:
        break
else:
    sys.exit("the gateway does not answer")
targets, answered = sys.argv[4:], []
for start in range(0, len(targets), 500):
    waiting, end = {}, time.monotonic() + 2.5
    for target in targets[start : start + 500]:
        link = socket.socket()
        link.setblocking(False)
        address, port = target.split(":")
        code = link.connect_ex((address, int(port)))
        if code == errno.EINPROGRESS:
            waiting[link] = target
        elif code in (0, errno.ECONNREFUSED):
            answered.append(target)
    while waiting and time.monotonic() < end:
        for link in select.select([], list(waiting), [], 0.1)[1]:
            target = waiting.pop(link)
            if link.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in (0, errno.ECONNREFUSED):
                answered.append(target)
            link.close()
    for link in waiting:
        link.close()
print(json.dumps(answered))
"""
)
#: Two runs at once would use the same address. A lock on the node's namespace leaves no file.
_LOCK = "/proc/self/ns/net"


def test_site_is_closed(
    host: Host,
    variables: Mapping[str, Any],
    job: Job,
    record_property: Callable[[str, object], None],
) -> None:
    """A VM behind NAT reaches nothing of the site but what is listed"""
    gateway = variables["vm_network_gateway"].partition("/")[0]
    if not gateway or not (
        variables["vm_network_start_gateway"] or is_active(host.check_output, variables)
    ):
        pytest.skip("it is tried on the gateway")
    own = spare_address(job.site)
    if own is None:
        pytest.skip("it needs an address of the subnet that is not in vm_ranges")
    targets = {
        (address, one.port): one.title
        for one in reversed([*_targets(job.site, variables, gateway)])
        if (address := _resolved(host, one.host))
    }
    words = [f"{address}:{port}" for address, port in targets]
    done = host.run(
        "flock --wait 30 %s python3 -c %s %s %s %s" + " %s" * len(words),
        *(_LOCK, KNOCK, variables["vm_network_bridge"], str(own), gateway, *words),
    )
    if done.rc:
        pytest.fail(f"nothing was tried: {done.stderr.strip() or 'it took too long'}")
    answered = json.loads(done.stdout)
    trials = [
        Trial(title, address, port, _is_listed(variables, address, port), word in answered)
        for ((address, port), title), word in zip(targets.items(), words, strict=True)
    ][::-1]
    for trial in trials:
        record_property(TRIAL, trial)
    wrong = [str(one) for one in trials if one.reached and not one.listed]
    assert not wrong, (
        "Run the stage opennebula again. If site.yml has only the name of a device or server, add"
        " its subnet under networks. It reaches:\n" + "\n".join(wrong)
    )


def _targets(site: Site, variables: Mapping[str, Any], gateway: str) -> Iterator[Endpoint]:
    """Iterate over the site's own equipment, and over the nodes' ports that are listed."""
    yield Endpoint("the gateway", gateway, SSH_PORT)
    yield from equipment(site)
    nodes = {node.address: name for name, node in site.resolved.items()}
    for rule in variables["vm_network_open_ports"]:
        if rule["address"] in nodes and rule["protocol"] == "tcp":
            single = (int(port) for port in rule["ports"] if str(port).isdecimal())
            yield from (Endpoint(nodes[rule["address"]], rule["address"], port) for port in single)


def _resolved(host: Host, name: str) -> str:
    """Return the IPv4 address of a host; an empty text if it has none."""
    if ipv4(name) or not name or ":" in name:
        return name if ipv4(name) else ""
    return str(host.run("getent ahostsv4 -- %s", name).stdout.partition(" ")[0])


def _is_listed(variables: Mapping[str, Any], address: str, port: int) -> bool:
    for rule in variables["vm_network_open_ports"]:
        if IPv4Address(address) not in IPv4Network(rule["address"], strict=False):
            continue
        ranges = [str(text).split("-") for text in rule["ports"]]
        inside = any(int(ends[0]) <= port <= int(ends[-1]) for ends in ranges)
        if rule["protocol"] == "all" or (rule["protocol"] == "tcp" and inside):
            return True
    return False
