"""Test the nodes' firewalls and sshd from a host outside the site."""

import pytest

testinfra_hosts = ["ssh://clock"]
NODE_ADDRESSES = {"control1": "10.89.0.11", "node1": "10.89.0.21"}

#: Prints whether a TCP connection is accepted, refused, or not answered at all.
PROBE_PORT_SCRIPT = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), 3).close()
    print("open")
except ConnectionRefusedError:
    print("refused")
except OSError:
    print("silent")
"""


@pytest.mark.parametrize("address", NODE_ADDRESSES.values(), ids=NODE_ADDRESSES)
@pytest.mark.parametrize(
    ("port", "expected"),
    [
        (22, "open"),
        # The firewall allows this port, but nothing listens on it.
        (8080, "refused"),
        (8081, "silent"),
        (111, "silent"),
    ],
)
def test_firewall_allows_only_configured_ports(host, address, port, expected):
    """Probe a node from a host outside the site. The site opens only ssh and port 8080.

    "refused" means that the firewall let the packet in, and "silent" that it dropped it.
    """
    result = host.run("python3 -c %s %s %s", PROBE_PORT_SCRIPT, address, str(port))
    assert result.stdout.strip() == expected


@pytest.mark.parametrize("address", NODE_ADDRESSES.values(), ids=NODE_ADDRESSES)
def test_sshd_offers_only_public_key_authentication(host, address):
    result = host.run(
        "ssh -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
        " ada@%s true || echo refused",
        address,
    )
    assert result.stdout.strip() == "refused"
    assert "Permission denied (publickey)" in result.stderr
