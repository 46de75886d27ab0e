"""``b2ct new --installed`` writes a site for servers that already have a system.

A fake ssh runs b2ct's script here, with programs that answer like such a server.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import load_site
from tests.support.sites.new_command import blank_workstation, run_new
from tests.support.sites.site_texts import SSH_KEY

__all__ = ["blank_workstation"]  # for pytest

pytestmark = pytest.mark.integration

FOLDER = Path("inventories/torino")
MAC = "52:54:00:00:01:01"
DEBIAN = 'PRETTY_NAME="Debian 13"\nID=debian\nVERSION_ID="13"'


def address(local: str = "192.0.2.70", prefix: int = 26) -> list[dict[str, Any]]:
    return [{"family": "inet", "local": local, "prefixlen": prefix, "scope": "global"}]


def link(name: str, **details: object) -> dict[str, Any]:
    return {"ifname": name, "address": MAC, **details}


def describe_server(host: str = "192.0.2.70", **changes: object) -> None:
    """Store what each program prints on a server; without an answer, the program fails."""
    answers = {
        "cat-etc-os-release": DEBIAN,
        "cat-etc-resolv.conf": "nameserver 127.0.0.53\nnameserver 192.0.2.53",
        "uname-n": "Solo",
        "hostname-f": "solo.lab.example.org",
        "id-un": "ada",
        "sudo-n": "",
        "readlink-etc-localtime": "/usr/share/zoneinfo/Europe/Rome",
        "ip-details": [link("enp1s0", addr_info=address(host if host[0] == "1" else "192.0.2.70"))],
        "ip-4": [{"gateway": "192.0.2.126", "dev": "enp1s0"}],
    } | {name.replace("_", "-"): answer for name, answer in changes.items()}
    folder = Path("servers") / host
    folder.mkdir(parents=True)
    for name, answer in answers.items():
        if answer is not None:
            (folder / name).write_text(answer if isinstance(answer, str) else json.dumps(answer))


@pytest.fixture(autouse=True)
def fake_ssh(blank_workstation: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = blank_workstation / "bin"
    folder.mkdir()
    answer = 'name="${0##*/}$(printf %s "$1" | tr / -)"; /bin/cat "$SERVER/$name" && echo'
    programs = dict.fromkeys(("cat", "uname", "hostname", "id", "sudo", "readlink", "ip"), answer)
    programs["ssh"] = (
        'echo "$*" >ssh.log; shift $(($# - 2)); export SERVER="servers/$1" SSH_CONNECTION="";'
        ' [ -d "$SERVER" ] || { echo "ssh: connect to host $1 port 22: Connection refused" >&2;'
        ' exit 255; }; eval "$2"'
    )
    for name, text in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")


def run_installed(options: str = "ada@192.0.2.70") -> Result:
    return run_new("torino", "--ssh-key", SSH_KEY, "--installed", *shlex.split(options))


def host_vars(name: str = "solo") -> dict[str, object]:
    return yaml.safe_load((FOLDER / "host_vars" / f"{name}.yml").read_text())


@pytest.mark.parametrize("host", ["192.0.2.70", "solo.lab.example.org"])
def test_server_describes_its_own_site_which_can_grow(host: str) -> None:
    describe_server(host)
    result = run_installed(f"ada@{host} --all-in-one")
    assert result.exit_code == 0, result.output
    assert result.stdout.endswith("\n\nNext: b2ct up torino --user ada\n")
    assert " -l ada " in Path("ssh.log").read_text()
    site = load_site(FOLDER)
    node = site.resolved["solo"]
    assert (node.fqdn, node.release.id) == ("solo.lab.example.org", "debian-13")
    assert (node.roles, node.macs) == (("control", "hypervisor", "cache"), {"enp1s0": MAC})
    assert (str(node.service_link.ipv4), site.site.admins[0].name) == ("192.0.2.70/26", "ada")
    assert str(site.networks["service"].ipv4.gateway) == "192.0.2.126"
    assert (*map(str, site.site.dns.servers), site.site.timezone) == ("192.0.2.53", "Europe/Rome")
    # The precheck demands each mount point.
    assert [volume.mount for volume in node.volumes.values()] == ["/"]
    assert host_vars() == {"base_ssh_keys_exclusive": False, "network_managed": False}
    Path("more.csv").write_text("name,IP,MAC\nsecond,192.0.2.71,52:54:00:00:01:02\n")
    for arguments in (["discover", "more.csv", "torino", "--yes"], ["check", "torino"]):
        result = CliRunner().invoke(main, arguments)
        assert result.exit_code == 0, result.output
    assert load_site(FOLDER).resolved["second"].roles == ("hypervisor",)


def test_root_is_not_locked_out_and_sudo_gets_its_password() -> None:
    describe_server(id_un="root", sudo_n=None)
    assert run_installed("root@192.0.2.70").stdout.endswith("b2ct up torino --user root\n")
    assert host_vars()["base_ssh_root_login"] == "prohibit-password"
    describe_server("192.0.2.71", sudo_n=None)
    result = run_new("other", "--ssh-key", SSH_KEY, "--installed", "192.0.2.71")
    assert result.stdout.endswith("b2ct up other --user ada -K\n")


def test_bond_and_vlan_below_a_bridge_are_taken_over_for_a_vm_range() -> None:
    def kind(name: str, **data: object) -> dict[str, object]:
        return {"info_kind": name, "info_data": data}

    links = [
        link("eno1", master="bond1"),
        link("eno2", master="bond1", permaddr="52:54:00:00:01:02"),
        link("bond1", linkinfo=kind("bond", mode="802.3ad")),
        link("vlan7", link="bond1", master="br0", linkinfo=kind("vlan", id=7)),
        link("vnet0", master="br0", linkinfo=kind("tun")),
        link("br0", linkinfo=kind("bridge"), addr_info=address()),
    ]
    describe_server(
        ip_details=links,
        ip_4=[{"gateway": "192.0.2.65", "dev": "br0"}],
        **{"cat-etc-os-release": 'ID="rocky"\nVERSION_ID="9.5"'},
    )
    result = run_installed("192.0.2.70 --vm-range 192.0.2.100-192.0.2.110")
    assert result.exit_code == 0, result.output
    node = load_site(FOLDER).resolved["solo"]
    assert (node.release.id, node.service_link.vlan) == ("rocky-9", 7)
    assert (node.bonds["bond0"].mode, *node.macs.values()) == ("802.3ad", MAC, "52:54:00:00:01:02")
    assert "network_managed" not in host_vars()


def test_listed_servers_are_each_asked() -> None:
    describe_server()
    describe_server(
        "192.0.2.71",
        ip_details=[link("ens5", address="52:54:00:00:01:02", addr_info=address("192.0.2.71"))],
        ip_4=[{"gateway": "192.0.2.126", "dev": "ens5"}],
    )
    Path("servers.csv").write_text("name,IP\na,192.0.2.70\nb,192.0.2.71\n")
    result = run_installed("--servers servers.csv")
    assert result.exit_code == 0, result.output
    nodes = load_site(FOLDER).resolved
    assert [(name, *node.used_nics) for name, node in nodes.items()] == [
        ("a", "enp1s0"),
        ("b", "ens5"),
    ]


@pytest.mark.parametrize(
    ("changes", "options", "message"),
    [
        ({}, "192.0.2.99", "--installed: 192.0.2.99: "),
        ({}, "--yes", "names no server"),
        ({}, "192.0.2.70 --release rocky-9", "rocky-9 contradicts the servers, which give debian"),
        ({}, "192.0.2.70 --used-disks", "--used-disks: yes contradicts"),
        ({}, "192.0.2.70 --card eno1", "--card: eno1 contradicts"),
        ({"cat-etc-os-release": "PRETTY_NAME=Ubuntu\nID=ubuntu"}, "192.0.2.70", "it runs Ubuntu"),
        ({"ip_details": None}, "192.0.2.70", "install iproute2"),
        ({"ip_details": [link("e0", addr_info=address("10.0.0.2"))]}, "192.0.2.70", "has 10.0.0.2"),
        ({"ip_details": [link("e0", addr_info=address(prefix=32))]}, "192.0.2.70", "not support"),
        ({"ip_4": []}, "192.0.2.70", "--gateway: is needed"),
    ],
)
def test_unfit_server_or_option_is_refused(
    changes: dict[str, object], options: str, message: str
) -> None:
    describe_server(**changes)
    result = run_installed(options)
    assert (result.exit_code, message in result.stderr) == (2, True), result.output
    assert not FOLDER.exists()


def test_role_network_does_nothing_on_a_host_that_keeps_its_settings() -> None:
    """If it ran, the role would refuse the empty list of interfaces."""
    role = {"role": "b2ct.cloud.network", "network_managed": False}
    play = {"hosts": "localhost", "gather_facts": False, "roles": [role]}
    Path("play.yml").write_text(yaml.safe_dump([play]))
    config = Path(__file__).parents[3] / "ansible.cfg"
    result = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "--check", "play.yml"],
        env={**os.environ, "ANSIBLE_CONFIG": str(config)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, "changed=0" in result.stdout) == (0, True), result.stdout
