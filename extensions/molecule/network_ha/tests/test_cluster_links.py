"""The role network never cuts the last link of a real Corosync cluster or Heartbeat pair."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.containers.network import PAIR, deploy, install, on, scenario_site, wait_for

LIMIT_TO_PAIR = f"--limit={','.join(PAIR)}"
PEERS = dict(zip(PAIR, reversed(PAIR), strict=True))
COROSYNC_CONF = "totem {{\nversion: 2\ncluster_name: test\ntoken: 10000\n}}\nnodelist {{\n{}}}\n"
COROSYNC_NODE = (
    "node {{\nnodeid: {0}\nname: n{0}\nring0_addr: 10.89.0.{0}\nring1_addr: 10.30.0.{0}\n}}\n"
)
HEARTBEAT_CONF = """\
logfacility daemon
keepalive 1
deadtime 15
initdead 30
auto_failback off
ucast eth0 10.89.0.{0}
ucast br-private 10.30.0.{0}
node {1}
"""


def await_links(service: str, count: int) -> None:
    """Wait until both members report ``count`` working cluster links."""
    for host, peer in PEERS.items():
        status = f"cl_status hblinkstatus {on(peer, 'uname -n')}"
        count_commands = {
            "corosync": "corosync-cfgtool -n | grep -c ' connected'",
            "heartbeat": f"{{ {status} eth0; {status} br-private; }} | grep -cx up",
        }
        wait_for(host, f"[ $({count_commands[service]}) = {count} ]")


@pytest.fixture(scope="module", params=["corosync", "heartbeat"])
def service(request: pytest.FixtureRequest) -> Iterator[str]:
    """Run Corosync or Heartbeat on the pair, with two links, and yield the service's name."""
    names = " ".join(on(host, "uname -n") for host in PAIR)
    for host, peer in PEERS.items():
        install(host, "corosync", "heartbeat")
        nodes = "".join(map(COROSYNC_NODE.format, PAIR.values()))
        on(host, "cat >/etc/corosync/corosync.conf", COROSYNC_CONF.format(nodes))
        on(host, "cat >/etc/ha.d/ha.cf", HEARTBEAT_CONF.format(PAIR[peer], names))
        on(host, "umask 077; cat >/etc/ha.d/authkeys", "auth 1\n1 sha1 test\n")
        on(host, ": >/etc/ha.d/haresources")
        on(host, f"systemctl stop corosync heartbeat; systemctl start {request.param}")
    yield request.param
    for host in PAIR:
        # Heartbeat never finishes its shutdown if its peer stops while it is starting.
        on(host, f"systemctl kill --signal=KILL {request.param}; systemctl stop {request.param}")


def test_change_that_interrupts_both_links_at_once_is_refused(service, tmp_path):
    """control1 would change the cluster's first link while node2 changes the second.

    The role must refuse before it starts the rollback timer, and so before any change.
    """
    await_links(service, 2)
    site = scenario_site()
    site["nodes"]["control1"]["attach"] = {"service": {"device": "eth0", "bridge": "br-new"}}
    site["nodes"]["node2"]["addresses"]["private"]["ipv4"] = "10.30.0.99"
    output = deploy(site, tmp_path, LIMIT_TO_PAIR, exit_code=2)
    assert "link of 10.89.0.11 while another member interrupts that of 10.30.0.12" in output
    assert "Start the timer" not in output


def test_edit_of_last_working_link_is_refused_unless_member_is_stopped(service, tmp_path):
    """A new MTU interrupts the link on eth0, which is allowed while the second link works.

    The test cuts that second link by disabling its bridge port (state 0; 3 is forwarding).
    """
    await_links(service, 2)
    site = scenario_site()
    site["networks"]["service"]["mtu"] = 1480
    deploy(site, tmp_path, LIMIT_TO_PAIR, "--check")
    on("node2", "bridge link set dev eth1 state 0")
    try:
        await_links(service, 1)
        output = deploy(site, tmp_path, LIMIT_TO_PAIR, exit_code=2)
        assert f"the last working link of {service.title()} (eth0)" in output
        assert [on(host, "cat /sys/class/net/eth0/mtu") for host in PAIR] == ["1500", "1500"]
        on("node2", f"systemctl stop {service}")
        deploy(site, tmp_path, "--limit=node2", "--check")
    finally:
        on("node2", f"bridge link set dev eth1 state 3; systemctl start {service}")
