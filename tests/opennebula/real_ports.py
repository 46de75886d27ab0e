"""Follow a VM's port through the real oned, its VM driver and its network drivers.

Two hypervisors and the guest are network namespaces. Scripts play the parts of ssh, sudo and
libvirt. See tests/opennebula/README.md.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from b2ct.shared.node.vms import RUNNING, Vm
from tests.opennebula.alone import RealCloud, isolate, sh
from tests.support.node.node_programs import install_program
from tests.support.waiting import until

ROUTE = Path(__file__).parents[2] / "roles/opennebula_frontend/files/route_ports.rb"
GUEST = "10.9.0.100"
SETTINGS = {
    "oned.conf": {
        "DB": {"BACKEND": "sqlite", "TIMEOUT": 2500},
        "MONITORING_INTERVAL_DATASTORE": 15,
    },
    "vmm_exec/vmm_exec_kvm.conf": {"GRAPHICS": {"RANDOM_PASSWD": "YES"}},
}
PROGRAMS = {
    "ssh": 'until expr "$1" : node >/dev/null; do shift; done; export HOST=$1; shift\n'
    'exec ip netns exec "$HOST" sh -c "mount --bind /run/$HOST /run/b2ct-port-filter; $*"',
    "sudo": 'shift; exec "$@"',
    "virsh": "cat /run/domain.xml",
}
#: Each records whether the port's rules were there before the port.
_PLUG = "ip netns exec {0} sh -c 'nft list ruleset | grep -c inbound_one-0-0 >> /run/{0}/early;"
_PLUG += " ip link set dev one-0-0 master br0 up'"
KVM_SCRIPTS = {
    "deploy": "cat > /run/domain.xml; ip -n guest link set dev one-0-0 netns node1\n"
    f"{_PLUG.format('node1')}; echo one-0",
    "migrate": f"ip link set dev one-0-0 netns node2; {_PLUG.format('node2')}",
    "prereconfigure": "exit 1",
    "detach_nic": "",
    "shutdown": "ip link set dev one-0-0 netns guest",
}
#: The inbound rule of a security group, and whether it opens the guest's port 80 to the front-end.
RULES = {
    'PROTOCOL=TCP, RANGE="22,70:90"': True,
    "PROTOCOL=TCP, RANGE=22": False,
    "PROTOCOL=TCP, IP=10.9.0.1, SIZE=1, RANGE=80": True,
    "PROTOCOL=ALL, NETWORK_ID=0": False,
}
OUTBOUND = "RULE=[PROTOCOL=ALL, RULE_TYPE=outbound]"


def write_scripts(folder: Path, scripts: dict[str, str]) -> None:
    for name, text in scripts.items():
        (folder / name).unlink(missing_ok=True)
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)


def prepare_hosts(cloud: RealCloud) -> None:
    """Create the namespaces, and install the port filter and the scripts."""
    sh(
        "mount -t tmpfs none /var/tmp; mount -t tmpfs none /usr/local/sbin\n"
        f"ln -s {cloud.one_location}/var/remotes /var/tmp/one; mkdir /run/b2ct-port-filter\n"
        "ip netns add guest; ip -n guest link add one-0-0 type veth peer name eth0\n"
        "ip -n guest link set dev eth0 address 02:00:0a:09:00:64 up\n"
        f"ip -n guest address add {GUEST}/24 dev eth0"
    )
    for host in ("node1", "node2"):
        sh(
            f"mkdir /run/{host}; ip netns add {host}; ip -n {host} link add br0 up type bridge\n"
            f"ip link add {host} up master front type veth peer name uplink netns {host}\n"
            f"ip -n {host} link set dev uplink master br0 up"
        )
    sbin = Path("/usr/local/sbin")
    install_program("port_filter", sbin / "b2ct-port-filter", {"/etc/b2ct/{}": "/run/{}"})
    settings = {"nodes": ["10.9.0.1"], "dhcp": [], "vms": [], "migration": [49152, 49215]}
    switches = {"isolate": False, "trunks": {}, "all_tags": False, "unfiltered": []}
    Path("/run/port-filter.json").write_text(json.dumps(settings | switches))
    write_scripts(sbin, PROGRAMS)
    write_scripts(cloud.one_location / "var/remotes/vmm/kvm", KVM_SCRIPTS)
    shutil.copy(ROUTE, sbin)
    os.environ["RUBYOPT"] = f"-r{sbin / ROUTE.name}"
    os.environ["PATH"] = f"{sbin}:{os.environ['PATH']}"


def is_open() -> bool:
    """Return whether the guest, on which nothing listens, can refuse a connection."""
    command = ["timeout", "4", "bash", "-c", f"echo > /dev/tcp/{GUEST}/80"]
    return b"refused" in subprocess.run(command, capture_output=True, check=False).stderr


def main() -> None:
    isolate()
    with tempfile.TemporaryDirectory() as folder, RealCloud(Path(folder), SETTINGS) as cloud:
        prepare_hosts(cloud)
        cloud.start(2, mariadb=False, VM_MAD="kvm")
        try:
            follow_vm(cloud)
        finally:
            for log in cloud.one_location.glob("var/vms/0/vm.log"):
                print(log.read_text()[-1500:], flush=True)


def follow_vm(cloud: RealCloud) -> None:
    oned = cloud.oned

    def vm() -> Vm:
        return Vm(oned.info("one.vm.info", 0))

    log = cloud.one_location / "var/vms/0/vm.log"

    def await_updates(count: int) -> None:
        until(
            "the rules change", lambda: log.read_text().count("operation: update_sg") >= count, 90
        )

    groups = [oned.call("one.secgroup.allocate", f"NAME={name}\n{OUTBOUND}") for name in "ab"]
    oned.call(
        "one.vn.allocate",
        f'NAME=vms\nVN_MAD=fw\nBRIDGE=br0\nCONF="keep_empty_bridge=true"\n'
        f"FILTER_MAC_SPOOFING=YES\nFILTER_IP_SPOOFING=YES\nAR=[TYPE=IP4, IP={GUEST}, SIZE=9]",
        -1,
    )
    until("the network is ready", lambda: oned.info("one.vn.info", 0).findtext("STATE") == "1", 60)
    oned.call("one.vn.update", 0, f"SECURITY_GROUPS={groups[0]}", 1)
    template = "CPU=0.1\nMEMORY=32\nNIC=[NETWORK_ID=0]\nGRAPHICS=[TYPE=VNC]"
    oned.call("one.vm.allocate", template, True)
    oned.call("one.vm.deploy", 0, 0, False, 0, "")
    until("the VM runs", lambda: vm().lcm == RUNNING, 60, pause_s=1)
    password = vm().element.findtext("TEMPLATE/GRAPHICS/PASSWD")
    assert password
    assert f"passwd='{password}'" in Path("/run/domain.xml").read_text()
    assert not is_open()

    for count, (rule, opens_port) in enumerate(RULES.items(), 1):
        oned.call(
            "one.secgroup.update", groups[0], f"{OUTBOUND}\nRULE=[{rule}, RULE_TYPE=inbound]", 0
        )
        await_updates(count)
        assert is_open() == opens_port, rule
        sh("ip netns exec node1 nft delete table bridge b2ct_ports")
        assert is_open() == opens_port, f"OpenNebula's rules alone: {rule}"
        sh("ssh node1 'b2ct-port-filter load; iptables -F'")
        assert is_open() == opens_port, f"the port filter alone: {rule}"
        sh("ssh node1 'iptables -X'")

    oned.call("one.secgroup.update", groups[1], "RULE=[PROTOCOL=ALL, RULE_TYPE=inbound]", 0)
    for method in ("attachsg", "detachsg") * 2:
        oned.call(f"one.vm.{method}", 0, 0, groups[1])
    await_updates(len(RULES) + 4)
    assert "Failed" not in log.read_text()
    assert not is_open()

    oned.call("one.vm.attachnic", 0, "NIC_ALIAS=[NETWORK_ID=0, PARENT=NIC0, IP=10.9.0.105]")
    until("the alias is refused", lambda: log.read_text().count("LCM state is RUNNING") == 2, 90)
    assert "Failed to execute virtualization driver operation: prereconfigure" in log.read_text()
    assert "10.9.0.105" not in Path("/run/node1/0.xml").read_text()

    oned.call("one.vm.migrate", 0, 1, True, False, -1, 0)
    until("the VM has moved", lambda: log.read_text().count("LCM state is RUNNING") == 3, 90)
    assert not is_open()
    for host in ("node1", "node2"):
        assert Path(f"/run/{host}/early").read_text() != "0\n", f"{host} had no rules in time"
    assert not Path("/run/node1/0.xml").exists()
    assert "arriving" not in Path("/run/node2/0.xml").read_text()
    oned.call("one.vm.action", "poweroff", 0)
    until("its record is gone", lambda: not Path("/run/node2/0.xml").exists())
    print("passed")


if __name__ == "__main__":
    main()
