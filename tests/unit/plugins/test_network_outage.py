"""Which network edits interrupt a cluster's link.

The ``network_ha`` scenario tests this with real Corosync and Heartbeat.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from b2ct.model import Family
from b2ct.shared.cluster_links import Link
from b2ct.shared.network.files import NETWORKD, Device, needs_networkd_restart, parse_devices
from b2ct.shared.network.outage import interrupted_devices, is_cut, with_upper_devices
from tests.support.network.changes import (
    BACKENDS,
    NIC_BY_MAC,
    for_both_families,
    network_file_texts,
)

pytestmark = pytest.mark.integration

LAYOUT = "vlan-on-lacp-bond"
KERNEL_LINKS = [
    {"ifname": "ens3", "master": "bond0"},
    {"ifname": "eno2", "master": "bond0"},
    {"ifname": "bond0.20", "link": "bond0"},
    {"ifname": "bond0.30", "link": "bond0"},
]
LOCAL_PEER = "10.20.0.22"
ROUTED_PEER = "203.0.113.5"


def interrupts_link(
    family: Family, old_files: dict[str, str], new_files: dict[str, str], peer: str = LOCAL_PEER
) -> bool:
    """Return whether changing the files interrupts a Corosync link to ``peer`` on bond0.20."""
    before, after = (
        parse_devices(BACKENDS[family], files, NIC_BY_MAC) for files in (old_files, new_files)
    )
    assert before != after
    down_devices = with_upper_devices(interrupted_devices(before, after), KERNEL_LINKS)
    return is_cut(
        Link("Corosync", "2", "10.20.0.21", peer, "bond0.20"), down_devices, before, after
    )


@for_both_families
@pytest.mark.parametrize(
    ("edit", "peer", "expected"),
    [
        ({"=fast": "=slow"}, LOCAL_PEER, True),
        ({"=1500": "=1400", "=9000": "=1400"}, LOCAL_PEER, True),
        ({"d=20\n": "d=21\n"}, LOCAL_PEER, True),
        ({"eno2": "eno3"}, LOCAL_PEER, True),
        ({"10.20.0.21": "10.20.0.99"}, LOCAL_PEER, True),
        ({"10.20.0.21/24": "10.20.0.21/27"}, "10.20.0.200", True),
        ({"=10.20.0.1\n": "=10.20.0.2\n"}, ROUTED_PEER, True),
        ({"=10.20.0.1\n": "=10.20.0.2\n"}, LOCAL_PEER, False),
        ({"d=30\n": "d=31\n"}, LOCAL_PEER, False),
    ],
)
def test_edit_interrupts_the_link_only_if_it_affects_the_path_to_the_peer(
    family, edit, peer, expected
):
    """``edit`` replaces text in the network files. The Corosync link runs over bond0.20.

    The cases change the LACP rate, the MTU, the VLAN ID, a bond port, the address, the prefix, the
    gateway (twice) and another VLAN.
    """
    assert (
        interrupts_link(
            family,
            network_file_texts(LAYOUT, family),
            network_file_texts(LAYOUT, family, **edit),
            peer,
        )
        is expected
    )


@for_both_families
@pytest.mark.parametrize(
    ("destination", "expected"), [("10.0.0.0/8", False), (f"{LOCAL_PEER}/32", True)]
)
def test_new_route_interrupts_the_link_only_if_it_redirects_the_peer(family, destination, expected):
    replacements = {
        "gateway=10.20.0.1\n": f"gateway=10.20.0.1\nroute1={destination},10.20.0.9\n",
        "Gateway=10.20.0.1\n": (
            f"Gateway=10.20.0.1\n[Route]\nDestination={destination}\nGateway=10.20.0.9\n"
        ),
    }
    assert (
        interrupts_link(
            family,
            network_file_texts(LAYOUT, family),
            network_file_texts(LAYOUT, family, **replacements),
        )
        is expected
    )


@for_both_families
def test_new_vlan_keeps_the_link_but_new_bond_port_or_first_takeover_cuts_it(family):
    """The link runs over bond0.20. In the first takeover, b2ct has no files on the node yet."""
    files = network_file_texts(LAYOUT, family)
    without_vlan = network_file_texts(LAYOUT, family, "bond0.30.", **{"VLAN=bond0.30\n": ""})
    assert not interrupts_link(family, without_vlan, files)
    assert not interrupts_link(family, files, without_vlan)
    assert interrupts_link(family, network_file_texts(LAYOUT, family, "eno2"), files)
    assert interrupts_link(family, {}, files)


def test_networkd_is_restarted_only_to_create_a_device_with_other_settings():
    """The arguments are the devices before and after, and the links that exist.

    networkd remembers the tag of a deleted VLAN, so a VLAN whose name lacks its tag also needs a
    restart.
    """
    bond = parse_devices(NETWORKD, network_file_texts(LAYOUT, Family.DEBIAN), NIC_BY_MAC)
    slow_bond = parse_devices(
        NETWORKD, network_file_texts(LAYOUT, Family.DEBIAN, fast="slow"), NIC_BY_MAC
    )
    assert not needs_networkd_restart({}, bond, set())
    assert not needs_networkd_restart(bond, {}, set(bond))
    assert needs_networkd_restart(bond, slow_bond, set(bond))
    assert needs_networkd_restart({}, {"lan": Device("lan", "vlan", "[VLAN]\nId=7\n")}, set())


@pytest.mark.parametrize(
    ("process_name", "port", "service"),
    [
        ("mariadbd", 4567, "Galera (eth0)"),
        ("garbd", 4567, "Galera (eth0)"),
        ("corosync-qdevice", 5403, "arbitrator (eth0)"),
        ("kernel", 7788, "DRBD (eth0)"),
        ("mariadbd", 3306, None),
        ("ruby", 4567, None),
    ],
)
def test_stage_module_refuses_to_cut_a_connected_cluster_service(
    process_name, port, service, tmp_path
):
    """An MTU change would interrupt eth0, over which a process has a connection to ``port``.

    ``service`` is None if that connection is no cluster traffic, so the change is allowed.
    """
    nic_file = tmp_path / "eth0.network"
    nic_file.write_text("[Match]\nName=eth0\n[Network]\nAddress=192.0.2.1/24\n")
    content = f"{nic_file.read_text()}[Link]\nMTUBytes=9000\n"
    files = [{"path": str(nic_file), "mode": "0644", "content": content}]
    arguments = {"backend": "networkd", "files": files, "owned": [], "_ansible_check_mode": True}
    (tmp_path / "arguments").write_text(json.dumps({"ANSIBLE_MODULE_ARGS": arguments}))
    (tmp_path / "a.res").write_text("resource a { on b { address 192.0.2.2:7788; } }")
    module = "ansible_collections.b2ct.cloud.plugins.modules.network_stage"
    unshare_argv = [
        "unshare",
        "--map-root-user",
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--mount-proc",
    ]
    connect_script = [
        "bash",
        Path(__file__).with_name("connected-member.sh"),
        process_name,
        str(port),
    ]
    process = subprocess.run(
        [*unshare_argv, *connect_script, sys.executable, "-m", module, tmp_path / "arguments"],
        cwd=tmp_path, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert process.stdout, process.stderr
    result = json.loads(process.stdout)
    assert service in result["msg"] if service else result["changed"]


@pytest.mark.parametrize("is_refused", [True, False])
def test_all_hosts_stop_if_a_cluster_member_refuses_the_change(is_refused, tmp_path):
    """``member`` always fails. ``other`` stops only if the cause is a cut cluster link."""
    folder = Path(__file__).parents[3] / "roles/network/tasks"
    tasks = yaml.safe_load((folder / "change.yml").read_text())
    (stop_task,) = [
        task for task in tasks if task.get("ansible.builtin.include_tasks") == "refused.yml"
    ]
    (tmp_path / "refused.yml").symlink_to(folder / "refused.yml")
    member_result = {"interrupts_cluster": True} if is_refused else {"failed": True}
    hosts = {
        "member": {"__network_staged": member_result},
        "other": {"__network_staged": {"changed": True}},
    }
    group = {"hosts": hosts, "vars": {"ansible_python_interpreter": sys.executable}}
    (tmp_path / "hosts.yml").write_text(yaml.safe_dump({"all": group}))
    failing_task = {"ansible.builtin.fail": {}, "when": "inventory_hostname == 'member'"}
    play = {"hosts": "all", "gather_facts": False, "tasks": [failing_task, stop_task]}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    argv = [
        sys.executable,
        "-m",
        "ansible",
        "playbook",
        "--check",
        "-clocal",
        "-ihosts.yml",
        "play.yml",
    ]
    process = subprocess.run(
        argv, cwd=tmp_path, input="", capture_output=True, text=True, check=False
    )
    assert process.stdout.count("failed=1") == (2 if is_refused else 1), process.stdout
    assert ("was not changed either" in process.stdout) == is_refused
