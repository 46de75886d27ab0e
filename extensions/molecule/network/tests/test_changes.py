"""Apply good and bad network changes to a systemd-networkd host and a NetworkManager host.

Each test writes a modified site.yml for the running containers and applies it with Ansible. Bad
changes cut off ssh: the hosts must roll back by themselves, and the play must report that.
"""

from __future__ import annotations

import copy
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

SCENARIO = Path(__file__).parents[1]
HOSTS = {"control1": "10.89.0.11", "node1": "10.89.0.21"}
#: The shortest confirmation timeout that the role accepts, so that bad changes roll back quickly.
ROLLBACK_S = 30
#: A longer timeout for changes that must persist, because the test host may be slow.
LONG_ROLLBACK_S = 120
ETH0_CONFIG_FILES = {
    "control1": "/etc/systemd/network/30-b2ct-eth0.network",
    "node1": "/etc/NetworkManager/system-connections/b2ct-eth0.nmconnection",
}
Site = dict[str, Any]


def run_in_container(host: str, script: str) -> str:
    """Run a script in a container with `podman exec`, which works even without a network."""
    result = subprocess.run(
        ["podman", "exec", host, "sh", "-c", script],
        capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip
    assert result.returncode == 0, f"{host}: {script}: {result.stdout}{result.stderr}"
    return result.stdout


def ssh_works(address: str) -> bool:
    """Return whether a new ssh connection to the address succeeds."""
    command = ["ssh", "-o", "BatchMode=yes", "-o", "ControlPath=none", "-o", "ConnectTimeout=5",
               "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
               "-l", "ada", "-i", ssh_key_file(), address, "true"]  # fmt: skip
    return subprocess.run(command, capture_output=True, check=False, timeout=60).returncode == 0


def ssh_key_file() -> str:
    return os.environ["ANSIBLE_PRIVATE_KEY_FILE"]


def network_state(host: str) -> dict[str, str]:
    """Return everything on a host that a network change can alter and a rollback must restore."""
    return {
        # Ignore route metrics: NetworkManager changes them when it sets up a device again.
        "addresses": normalize_addresses(run_in_container(host, "ip -o address show scope global")),
        "routes": re.sub(r" metric \d+", "", run_in_container(host, "ip -4 route; ip -6 route")),
        "devices": run_in_container(
            host,
            "cd /sys/class/net; for d in *; do echo $d $(cat $d/mtu) $(readlink $d/master); done",
        ),
        "files": run_in_container(
            host,
            "cd /etc; sha256sum systemd/network/* NetworkManager/system-connections/*"
            " NetworkManager/conf.d/* network/interfaces 2>/dev/null || :",
        ),
        # Podman rewrites this file when the container starts.
        "names": run_in_container(host, "cat /etc/resolv.conf"),
        "modes": run_in_container(
            host,
            "stat -c '%a %U %n' /etc/systemd/network/* /etc/NetworkManager/system-connections/*"
            " 2>/dev/null || :",
        ),
    }


def normalize_addresses(text: str) -> str:
    """Reduce the output of `ip -o address` to device, family and address, without lifetimes."""
    return "".join(f"{' '.join(line.split()[1:4])}\n" for line in sorted(text.splitlines()))


def transaction_state(host: str) -> str:
    """Return the state of the host's last network change, such as undone or confirmed."""
    return run_in_container(host, "/usr/libexec/b2ct/network-transaction state").strip()


def rollback_timers(host: str) -> str:
    return run_in_container(
        host, "systemctl list-timers --all --no-legend | grep b2ct-network || :"
    )


@pytest.fixture
def site() -> Site:
    """Return a copy of the scenario's site.yml settings for the test to modify."""
    return copy.deepcopy(yaml.safe_load((SCENARIO / "inventory/site.yml").read_text()))


@pytest.fixture
def playbook_command(tmp_path: Path) -> Callable[..., list[str]]:
    """Return a function that writes a site, and returns the command that applies it."""

    def command(site: Site, *arguments: str, seconds: int = ROLLBACK_S) -> list[str]:
        inventory = tmp_path / "inventory"
        shutil.rmtree(inventory, ignore_errors=True)
        shutil.copytree(SCENARIO / "inventory", inventory)
        (inventory / "site.yml").write_text(yaml.safe_dump(site))
        return ["ansible-playbook", "-i", str(inventory),
                "-e", f"network_confirm_seconds={seconds}",
                str(SCENARIO / "converge.yml"), *arguments]  # fmt: skip

    return command


def current_address_args(addresses: dict[str, str]) -> list[str]:
    """Return the Ansible arguments that tell the role at which addresses the hosts are now."""
    return ["-e", json.dumps({"network_current_addresses": addresses})]


def run(command: list[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=400)


def recap(result: subprocess.CompletedProcess[str]) -> dict[str, dict[str, int]]:
    """Return the counters of Ansible's PLAY RECAP, by host."""
    lines = result.stdout.split("PLAY RECAP")[1].splitlines()
    return {
        line.split()[0]: {key: int(value) for key, value in re.findall(r"(\w+)=(\d+)", line)}
        for line in lines
        if "ok=" in line
    }


@pytest.fixture
def restore_network(playbook_command: Callable[..., list[str]]) -> Iterator[None]:
    """Restore the scenario's original network after a test whose change persists."""
    yield
    original = yaml.safe_load((SCENARIO / "inventory/site.yml").read_text())
    result = run(playbook_command(original, seconds=LONG_ROLLBACK_S))
    assert result.returncode == 0, result.stdout[-3000:] + result.stderr[-1000:]


def use_wrong_nic(site: Site) -> None:
    """Move the service network to the NIC that is not connected to anything."""
    attach = site["hardware"]["machine"]["attach"]
    attach["service"]["device"] = "eth1"
    attach["private"]["device"] = "eth0"


def use_wrong_vlan(site: Site) -> None:
    """Give the service network a VLAN tag that the switch does not know.

    This kernel lacks VLAN support, which looks the same from outside.
    """
    site["networks"]["service"]["vlan"] = 7


def use_wrong_subnet(site: Site) -> None:
    """Move the nodes to a subnet that the controller cannot reach, with a nonexistent router."""
    site["networks"]["service"]["ipv4"] = {"subnet": "10.99.0.0/24", "gateway": "10.99.0.1"}
    for name, last_octet in (("control1", 11), ("node1", 21)):
        site["nodes"][name]["addresses"]["service"] = f"10.99.0.{last_octet}"
    site["site"]["dns"]["servers"] = ["10.99.0.1"]


BAD_CHANGES = {"card": use_wrong_nic, "vlan": use_wrong_vlan, "address": use_wrong_subnet}


@pytest.mark.parametrize("mistake", BAD_CHANGES)
def test_change_that_cuts_off_ssh_is_rolled_back(
    mistake: str, site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    """A wrong NIC, VLAN or subnet cuts off ssh, so Ansible cannot confirm the change.

    Each host must restore its network by itself, and the play must report what was undone.
    """
    BAD_CHANGES[mistake](site)
    before = {host: network_state(host) for host in HOSTS}
    command = playbook_command(site)
    if mistake == "address":
        command += current_address_args(HOSTS)
    result = run(command)
    assert result.returncode == 2, result.stdout[-3000:]
    message = " ".join(result.stdout.split())
    for host, address in HOSTS.items():
        new_address = address.replace("10.89", "10.99") if mistake == "address" else address
        unreachable_message = (
            f"{host} could not be reached over ssh at {new_address} within {ROLLBACK_S} seconds"
        )
        assert unreachable_message in message, result.stdout[-5000:]
        assert f"the host answers at {address} again. Undone: " in message
        assert f"change {ETH0_CONFIG_FILES[host]}" in message
        assert transaction_state(host).startswith("undone ")
        # The timer disappears only when its rollback unit ends, which first notifies the
        # neighbours.
        wait_until(lambda host=host: rollback_timers(host) == "", ROLLBACK_S)
        assert network_state(host) == before[host]
        assert ssh_works(address)
        assert "begins; without confirmation it is undone in 30 seconds" in run_in_container(
            host, "tail -n 20 /var/log/b2ct/network.log"
        )


def test_wrong_gateway_is_rolled_back(
    site: Site, playbook_command: Callable[..., list[str]], request: pytest.FixtureRequest
) -> None:
    """The controller connects from another subnet, so replies depend on the default route."""
    subprocess.run(["ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    request.addfinalizer(
        lambda: subprocess.run(["ip", "address", "del", "192.0.2.1/32", "dev", "lo"], check=True)
    )
    before = {host: network_state(host) for host in HOSTS}
    site["networks"]["service"]["ipv4"]["gateway"] = "10.89.0.77"
    from_other_subnet = ["-e", "ansible_ssh_common_args='-o BindAddress=192.0.2.1'"]
    result = run([*playbook_command(site), *from_other_subnet])
    assert result.returncode == 2, result.stdout[-3000:]
    assert "The change was undone, and the host answers at" in " ".join(result.stdout.split())
    assert {host: network_state(host) for host in HOSTS} == before


@pytest.mark.parametrize("restarted", [False, True], ids=["killed", "killed-and-restarted"])
def test_hosts_roll_back_when_ansible_is_killed_before_confirming(
    restarted: bool, site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    """Kill Ansible after it has applied a wrong NIC. The rollback must survive a reboot too."""
    before = {host: network_state(host) for host in HOSTS}
    use_wrong_nic(site)
    ansible = subprocess.Popen(
        playbook_command(site),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        wait_until(lambda: all(transaction_state(host).endswith(" applied") for host in HOSTS), 120)
    finally:
        os.killpg(ansible.pid, signal.SIGKILL)
        ansible.wait()
    for host, address in HOSTS.items():
        assert not ssh_works(address)
        assert "eth1" in run_in_container(
            host, f"cat {ETH0_CONFIG_FILES[host].replace('eth0', 'eth1')}"
        )
    if restarted:
        for host in HOSTS:
            subprocess.run(["podman", "restart", "--time=1", host], check=True, capture_output=True)
    for host, address in HOSTS.items():
        wait_until(lambda host=host: transaction_state(host).startswith("undone "), ROLLBACK_S + 30)
        wait_until(lambda address=address: ssh_works(address), 60)
        after = network_state(host)
        assert (after["files"], after["modes"]) == (before[host]["files"], before[host]["modes"])
        if restarted:
            # Recreate the second NIC: it was added by hand, so the container's restart removed it.
            run_in_container(
                host, "ip link add eth1 type veth peer name nowhere && ip link set nowhere up"
            )
        else:
            assert after == before[host]


def wait_until(condition: Callable[[], bool], timeout_s: float) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, "it did not happen in time"
        time.sleep(1)


def test_run_fails_while_earlier_change_awaits_confirmation(
    site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    """Fake an applied but unconfirmed change by writing its state files on each host."""
    for host in HOSTS:
        run_in_container(host, "mkdir -p /var/lib/b2ct/network/pending")
        run_in_container(
            host, "cd /var/lib/b2ct/network/pending; echo x >id; echo networkd >backend"
        )
        run_in_container(host, "echo applied >/var/lib/b2ct/network/pending/state")
    result = run(playbook_command(site))
    for host in HOSTS:
        run_in_container(host, "rm -r /var/lib/b2ct/network/pending")
    assert result.returncode == 2
    assert result.stdout.count("waits for its confirmation") >= len(HOSTS)


def test_check_mode_shows_diff_and_changes_nothing(
    site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    before = {host: network_state(host) for host in HOSTS}
    transactions_before = {host: transaction_state(host) for host in HOSTS}
    use_wrong_nic(site)
    result = run(playbook_command(site, "--check", "--diff"))
    assert result.returncode == 0, result.stdout[-3000:]
    assert all(counts["changed"] == 1 for counts in recap(result).values())
    assert "-Address=10.89.0.11/24" in result.stdout
    assert "-address1=10.89.0.21/24" in result.stdout
    assert f"+++ after: {ETH0_CONFIG_FILES['control1']}" in result.stdout
    assert {host: network_state(host) for host in HOSTS} == before
    assert {host: transaction_state(host) for host in HOSTS} == transactions_before
    assert all(rollback_timers(host) == "" for host in HOSTS)


@pytest.mark.usefixtures("restore_network")
def test_confirmed_change_persists_past_rollback_timeout(
    site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    """One transaction moves the network that ssh uses to a bridge and changes its MTU."""
    site["hardware"]["machine"]["attach"]["service"]["bridge"] = "br-service"
    site["networks"]["service"]["mtu"] = 1450
    result = run(playbook_command(site, seconds=LONG_ROLLBACK_S))
    confirmed_at = time.monotonic()
    assert result.returncode == 0, result.stdout[-3000:]
    second_result = run(playbook_command(site, seconds=LONG_ROLLBACK_S))
    assert all(counts["changed"] == 0 for counts in recap(second_result).values()), (
        second_result.stdout
    )
    # Wait until an unconfirmed change would have been rolled back.
    time.sleep(max(0.0, confirmed_at + LONG_ROLLBACK_S + 3 - time.monotonic()))
    for host, address in HOSTS.items():
        assert transaction_state(host).startswith("confirmed ")
        assert rollback_timers(host) == ""
        assert f"{address}/24" in run_in_container(host, "ip -o address show dev br-service")
        assert run_in_container(host, "cat /sys/class/net/br-service/mtu") == "1450\n"
        assert "br-service" in run_in_container(host, "readlink /sys/class/net/eth0/master")
        assert "dev br-service" in run_in_container(host, "ip route show default")
        assert ssh_works(address)


@pytest.mark.usefixtures("restore_network")
def test_removed_network_loses_bridge_but_foreign_files_stay(
    site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    """b2ct removes its own stale files and their devices, but not files written by an admin."""
    foreign_files = {
        "control1": "/etc/systemd/network/50-admin.network",
        "node1": "/etc/NetworkManager/system-connections/admin.nmconnection",
    }
    run_in_container("control1", f"printf '[Match]\\nName=tun9\\n' >{foreign_files['control1']}")
    run_in_container(
        "node1",
        f"umask 077; printf '[connection]\\nid=admin\\nuuid=6a7a3b8e-0f0b-4d4e-9d53-3f8a50a5f0a1\\n"
        f"type=bridge\\ninterface-name=br-admin\\nautoconnect=false\\n' >{foreign_files['node1']}",
    )
    run_in_container("node1", "nmcli connection reload")
    del site["hardware"]["machine"]["attach"]["private"]
    for node in site["nodes"].values():
        del node["addresses"]["private"]
    del site["networks"]["private"]
    result = run(playbook_command(site, seconds=LONG_ROLLBACK_S))
    assert result.returncode == 0, result.stdout[-3000:]
    for host in HOSTS:
        assert "br-private" not in run_in_container(host, "ls /sys/class/net")
        assert "private" not in run_in_container(
            host, "ls /etc/systemd/network /etc/NetworkManager/system-connections 2>/dev/null || :"
        )
        assert run_in_container(host, "ip -o address show dev eth1 scope global") == ""
        run_in_container(host, f"test -s {foreign_files[host]} && rm {foreign_files[host]}")
    run_in_container("node1", "nmcli connection reload")


@pytest.mark.usefixtures("restore_network")
def test_node_address_can_be_changed_and_changed_back(
    site: Site, playbook_command: Callable[..., list[str]]
) -> None:
    new_addresses = {"control1": "10.89.0.111", "node1": "10.89.0.121"}
    for name, address in new_addresses.items():
        site["nodes"][name]["addresses"]["service"] = address
    at_old_addresses = current_address_args(HOSTS)
    check_result = run([*playbook_command(site), *at_old_addresses, "--check"])
    assert all(counts["changed"] == 1 for counts in recap(check_result).values()), (
        check_result.stdout
    )
    result = run([*playbook_command(site, seconds=LONG_ROLLBACK_S), *at_old_addresses])
    assert result.returncode == 0, result.stdout[-3000:]
    for host, address in new_addresses.items():
        assert ssh_works(address)
        assert HOSTS[host] + "/" not in run_in_container(host, "ip -o address show dev eth0")
    # Change back, connecting to the new addresses.
    site = yaml.safe_load((SCENARIO / "inventory/site.yml").read_text())
    at_new_addresses = current_address_args(new_addresses)
    result = run([*playbook_command(site, seconds=LONG_ROLLBACK_S), *at_new_addresses])
    assert result.returncode == 0, result.stdout[-3000:]
    assert all(ssh_works(address) for address in HOSTS.values())
