"""Which edits interrupt a cluster's link. The scenario network_ha has Corosync and Heartbeat."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from ansible_collections.b2ct.cloud.plugins.module_utils.cluster_links import Link
from ansible_collections.b2ct.cloud.plugins.module_utils.network_files import (
    NETWORKD,
    Device,
    needs_networkd_restart,
    parse_devices,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.network_outage import (
    interrupted_devices,
    is_cut,
    with_upper_devices,
)

from b2ct.model import Family
from tests.support.network.changes import (
    BACKENDS,
    NIC_BY_MAC,
    for_both_families,
    network_file_texts,
)

pytestmark = pytest.mark.integration

SHAPE = "vlan-on-lacp-bond"
KERNEL = [
    {"ifname": "ens3", "master": "bond0"},
    {"ifname": "eno2", "master": "bond0"},
    {"ifname": "bond0.20", "link": "bond0"},
    {"ifname": "bond0.30", "link": "bond0"},
]
NEAR = "10.20.0.22"
ROUTED = "203.0.113.5"


def cuts(family: Family, old: dict[str, str], new: dict[str, str], peer: str = NEAR) -> bool:
    before, after = (parse_devices(BACKENDS[family], files, NIC_BY_MAC) for files in (old, new))
    assert before != after
    down = with_upper_devices(interrupted_devices(before, after), KERNEL)
    return is_cut(Link("Corosync", "2", "10.20.0.21", peer, "bond0.20"), down, before, after)


@for_both_families
@pytest.mark.parametrize(
    ("edit", "peer", "expected"),
    [
        ({"=fast": "=slow"}, NEAR, True),
        ({"=1500": "=1400", "=9000": "=1400"}, NEAR, True),
        ({"d=20\n": "d=21\n"}, NEAR, True),
        ({"eno2": "eno3"}, NEAR, True),
        ({"10.20.0.21": "10.20.0.99"}, NEAR, True),
        ({"10.20.0.21/24": "10.20.0.21/27"}, "10.20.0.200", True),
        ({"=10.20.0.1\n": "=10.20.0.2\n"}, ROUTED, True),
        ({"=10.20.0.1\n": "=10.20.0.2\n"}, NEAR, False),
        ({"d=30\n": "d=31\n"}, NEAR, False),
    ],
)
def test_edits(family, edit, peer, expected):
    assert (
        cuts(
            family,
            network_file_texts(SHAPE, family),
            network_file_texts(SHAPE, family, **edit),
            peer,
        )
        is expected
    )


@for_both_families
@pytest.mark.parametrize(("to", "expected"), [("10.0.0.0/8", False), (f"{NEAR}/32", True)])
def test_a_new_route(family, to, expected):
    route = {
        "gateway=10.20.0.1\n": f"gateway=10.20.0.1\nroute1={to},10.20.0.9\n",
        "Gateway=10.20.0.1\n": f"Gateway=10.20.0.1\n[Route]\nDestination={to}\nGateway=10.20.0.9\n",
    }
    assert (
        cuts(family, network_file_texts(SHAPE, family), network_file_texts(SHAPE, family, **route))
        is expected
    )


@for_both_families
def test_a_further_vlan_is_harmless_unlike_a_further_port_or_an_adoption(family):
    files = network_file_texts(SHAPE, family)
    without_vlan = network_file_texts(SHAPE, family, "bond0.30.", **{"VLAN=bond0.30\n": ""})
    assert not cuts(family, without_vlan, files)
    assert not cuts(family, files, without_vlan)
    assert cuts(family, network_file_texts(SHAPE, family, "eno2"), files)
    assert cuts(family, {}, files)


def test_networkd_restarts_only_to_create_a_device_differently():
    bond = parse_devices(NETWORKD, network_file_texts(SHAPE, Family.DEBIAN), NIC_BY_MAC)
    slow_bond = parse_devices(
        NETWORKD, network_file_texts(SHAPE, Family.DEBIAN, fast="slow"), NIC_BY_MAC
    )
    assert not needs_networkd_restart({}, bond, set())
    assert not needs_networkd_restart(bond, {}, set(bond))
    assert needs_networkd_restart(bond, slow_bond, set(bond))
    assert needs_networkd_restart({}, {"lan": Device("lan", "vlan", "[VLAN]\nId=7\n")}, set())


@pytest.mark.parametrize(
    ("process", "port", "service"),
    [
        ("mariadbd", 4567, "Galera (eth0)"),
        ("garbd", 4567, "Galera (eth0)"),
        ("corosync-qdevice", 5403, "arbitrator (eth0)"),
        ("kernel", 7788, "DRBD (eth0)"),
        ("mariadbd", 3306, None),
        ("ruby", 4567, None),
    ],
)
def test_the_module_finds_connected_peers(process, port, service, tmp_path):
    card = tmp_path / "eth0.network"
    card.write_text("[Match]\nName=eth0\n[Network]\nAddress=192.0.2.1/24\n")
    content = f"{card.read_text()}[Link]\nMTUBytes=9000\n"
    files = [{"path": str(card), "mode": "0644", "content": content}]
    arguments = {"backend": "networkd", "files": files, "owned": [], "_ansible_check_mode": True}
    (tmp_path / "arguments").write_text(json.dumps({"ANSIBLE_MODULE_ARGS": arguments}))
    (tmp_path / "a.res").write_text("resource a { on b { address 192.0.2.2:7788; } }")
    module = "ansible_collections.b2ct.cloud.plugins.modules.network_stage"
    namespaces = [
        "unshare",
        "--map-root-user",
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--mount-proc",
    ]
    member = ["bash", Path(__file__).with_name("connected-member.sh"), process, str(port)]
    done = subprocess.run(
        [*namespaces, *member, sys.executable, "-m", module, tmp_path / "arguments"],
        cwd=tmp_path, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.stdout, done.stderr
    result = json.loads(done.stdout)
    assert service in result["msg"] if service else result["changed"]


@pytest.mark.parametrize("is_refused", [True, False])
def test_other_hosts_keep_their_network_if_a_member_refuses(is_refused, tmp_path):
    folder = Path(__file__).parents[3] / "roles/network/tasks"
    tasks = yaml.safe_load((folder / "change.yml").read_text())
    (stop,) = [task for task in tasks if task.get("ansible.builtin.include_tasks") == "refused.yml"]
    (tmp_path / "refused.yml").symlink_to(folder / "refused.yml")
    result = {"interrupts_cluster": True} if is_refused else {"failed": True}
    hosts = {
        "member": {"__network_staged": result},
        "other": {"__network_staged": {"changed": True}},
    }
    group = {"hosts": hosts, "vars": {"ansible_python_interpreter": sys.executable}}
    (tmp_path / "hosts.yml").write_text(yaml.safe_dump({"all": group}))
    failure = {"ansible.builtin.fail": {}, "when": "inventory_hostname == 'member'"}
    play = {"hosts": "all", "gather_facts": False, "tasks": [failure, stop]}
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
    done = subprocess.run(argv, cwd=tmp_path, input="", capture_output=True, text=True, check=False)
    assert done.stdout.count("failed=1") == (2 if is_refused else 1), done.stdout
    assert ("was not changed either" in done.stdout) == is_refused
