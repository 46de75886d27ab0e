"""Test the effects of the role base that `b2ct verify` does not check."""

from tests.containers.kernel import load_bridge_filter

testinfra_hosts = ["ssh://control1", "ssh://node1"]

#: Sends a ping from one bridge port to another, as VMs do, and prints whether it arrived.
BRIDGE_PING_SCRIPT = r"""
import socket, struct, subprocess, time
MACS = {"vm1": b"\x02\0\0\0\0\x01", "vm2": b"\x02\0\0\0\0\x02"}
def ip(*words):
    subprocess.run(["ip", *words], check=True)
def with_checksum(data, at):
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    total = (total >> 16) + (total & 0xFFFF)
    return data[:at] + struct.pack("!H", ~(total + (total >> 16)) & 0xFFFF) + data[at + 2:]
ip("link", "add", "br-test", "type", "bridge")
try:
    for name, mac in MACS.items():
        peer = f"{name}-port"
        ip("link", "add", name, "address", mac.hex(":"), "type", "veth", "peer", peer)
        ip("link", "set", peer, "master", "br-test", "up")
        ip("link", "set", name, "up")
    ip("link", "set", "br-test", "up")
    time.sleep(1)
    addresses = map(socket.inet_aton, ("198.51.100.1", "198.51.100.2"))
    packet = with_checksum(struct.pack("!BBHHHBBH4s4s", 69, 0, 28, 1, 0, 64, 1, 0, *addresses), 10)
    packet += with_checksum(struct.pack("!BBHHH", 8, 0, 0, 1, 1), 2)
    receiver = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0800))
    receiver.bind(("vm2", 0x0800))
    receiver.settimeout(10)
    sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    sender.bind(("vm1", 0))
    sender.send(MACS["vm2"] + MACS["vm1"] + b"\x08\0" + packet)
    print("came" if packet in receiver.recv(2000) else "another packet came")
except TimeoutError:
    print("dropped")
finally:
    for name in ("br-test", *MACS):
        ip("link", "delete", name)
"""


def test_firewall_passes_bridged_traffic_between_vms(host):
    """OpenNebula needs bridge-nf-call-iptables, so bridged packets pass the forward chain."""
    load_bridge_filter()
    assert host.file("/proc/sys/net/bridge/bridge-nf-call-iptables").content_string == "1\n"
    assert host.check_output("python3 -c %s", BRIDGE_PING_SCRIPT) == "came"


def test_firewall_reload_keeps_foreign_nftables_table(host):
    """The role must not flush the rules of OpenNebula and libvirt."""
    is_redhat = host.file("/etc/redhat-release").exists
    host.run_expect([0], "nft add table ip others")
    host.run_expect([0], f"systemctl reload {'firewalld' if is_redhat else 'nftables'}")
    try:
        assert host.run("nft list table ip others").rc == 0
    finally:
        host.run("nft delete table ip others")


def test_automatic_updater_accepts_its_configuration(host):
    """Make a dry run of the updater. On Debian, it must allow only security updates."""
    if host.file("/etc/redhat-release").exists:
        result = host.run("dnf-automatic --no-installupdates --no-downloadupdates")
        assert result.rc == 0, result.stderr
        return
    result = host.run("unattended-upgrade --dry-run --debug")
    assert result.rc == 0, result.stderr
    output = result.stdout + result.stderr
    assert "label=Debian-Security" in output
    assert "label=Debian\n" not in output, "updates that are no security updates"


def test_admin_has_only_the_ssh_key_from_the_site(host):
    keys = host.file("/home/ada/.ssh/authorized_keys").content_string.splitlines()
    assert len(keys) == 1


def test_removed_admin_is_locked_but_unmanaged_account_is_not(host):
    """bob was removed from the site's admins; eve's account was never managed by b2ct.

    A locked account has "!" before its password hash.
    """
    assert host.user("bob").password == "!$6$salt$hash"
    assert host.user("bob").groups == ["bob"]
    assert "not allowed to run sudo" in host.run("sudo -l -U bob").stdout
    assert not host.file("/home/bob/.ssh/authorized_keys").exists
    assert host.user("eve").password == "$6$salt$hash"
    assert "(ALL" in host.run("sudo -l -U eve").stdout


def test_only_processes_of_removed_admin_are_killed(host):
    """bob was removed from the site's admins, but eve's account was never managed by b2ct.

    The scenario runs a process for each of them in the unit shell-of-NAME, which fails when it is
    killed.
    """
    assert host.run("systemctl is-active shell-of-bob shell-of-eve").stdout == "failed\nactive\n"


def test_removed_service_is_stopped_and_disabled(host):
    """squid stands for a service that the node once had, but that the site no longer lists."""
    assert host.run("systemctl is-active squid").stdout == "inactive\n"
    assert host.run("systemctl is-enabled squid").stdout == "disabled\n"
