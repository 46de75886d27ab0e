"""Test properties of the scenario's cluster that ``b2ct verify`` does not check."""

from __future__ import annotations

import re

from testinfra.host import Host


def test_fencing_levels_are_bmc_then_both_pdus(host: Host) -> None:
    """The BMC is tried first, then both power supplies together. No node fences itself.

    The device fence-NODE-1 is the node's BMC, and 2 and 3 are its PDU outlets.
    """
    local_node = host.check_output("crm_node --name")
    for name in ("node1", "node2", "node3"):
        devices = [f"fence-{name}-{index}" for index in (1, 2, 3)]
        listed = host.run(f"stonith_admin --list {name}").stdout.split()
        assert [device for device in devices if device in listed] == (
            [] if name == local_node else devices
        )
    levels = host.check_output("cibadmin --query --scope fencing-topology")
    rows = re.findall(r'target="node2" index="(\d)" devices="([^"]+)"', levels)
    assert sorted(rows) == [("1", "fence-node2-1"), ("2", "fence-node2-2,fence-node2-3")]


def test_bmc_fence_agents_get_password_and_pdu_agents_do_not(host: Host) -> None:
    """The scenario's fence agent records its input, with a blank line between calls."""
    # empty on a node that monitors no device
    agent_input = host.run("cat /run/fence_test.told").stdout
    blocks = agent_input.split("\n\n")
    bmc_blocks = [block for block in blocks if "ip=board" in block]
    assert all(re.search(r"password=board-of-node[123]", block) for block in bmc_blocks)
    assert not [block for block in blocks if "ip=pdu" in block and "password=" in block]


def test_corosync_key_has_1024_bits_and_is_private_to_root(host: Host) -> None:
    """The key file consists of 256 hexadecimal digits."""
    key = host.file("/etc/corosync/authkey")
    assert re.fullmatch(r"[0-9a-f]{256}", key.content_string)
    assert (key.user, key.mode) == ("root", 0o400)
