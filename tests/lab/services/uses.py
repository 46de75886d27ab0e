"""Check each service the way its users use it. These functions run before and after failovers."""

from __future__ import annotations

import json
from datetime import datetime
from decimal import Decimal

from b2ct.shared.node.programs.guard.values import REFUSAL_MARKER
from b2ct.shared.node.rounds import FRONTEND_SERVICES
from tests.lab.runs import until
from tests.lab.services import clients
from tests.lab.services.guests import GuestVm
from tests.lab.services.nodes import INVENTORY, run_on
from tests.opennebula.first_site import FOLDER, run, run_unchecked

RELEASED = GuestVm(0)
QUARANTINED = GuestVm(1)
#: The EC2 client token of the quarantined VM.
EC2_CLIENT_TOKEN = "before-the-failover"
HOST_KEY = "not-a-real-host-key"
APPLIANCE_CONTENT = "the-disk-of-an-appliance"
#: Larger than the buffers of a TCP connection.
APPLIANCE_BYTES = 16 << 20
PARTNER = ("10.214.0.1", 7000)
#: This site has no ban list.
SERVICES = [name for name in FRONTEND_SERVICES if name != "ban-list"]
_DOWNLOADED = FOLDER / "appliance"
_GUARD_AS_NOBODY = "cd / && runuser -u nobody -- /usr/local/sbin/b2ct-guard"


def partner_reaches(guest: GuestVm, port: int) -> bool:
    """Return whether the partner site can connect to a VM's port over the VPN."""
    connect = ("busybox", "nc", "-w", "8", guest.address, str(port), "-e", "true")
    return run_unchecked("ip", "netns", "exec", "padova", *connect).returncode == 0


def check_vpn() -> None:
    """Check that the VPN carries traffic both ways, but only to the allowed ports."""
    until("the other site reaches the VM", lambda: partner_reaches(RELEASED, 22))
    assert not partner_reaches(RELEASED, 23), "the port is open in the VM, but not in vpn.sites"
    assert RELEASED.reaches(*PARTNER)


def check_ec2() -> None:
    """Check that a repeated RunInstances call returns the existing, running VM."""
    instance = clients.run_instance(EC2_CLIENT_TOKEN)
    assert int(instance.removeprefix("i-"), 16) == QUARANTINED.id, "a repeated call starts no VM"
    (reservation,) = clients.ec2_client().describe_instances(InstanceIds=[instance])["Reservations"]
    assert reservation["Instances"][0]["State"]["Name"] == "running"


def check_vm_secrets() -> None:
    """Check that the released VM gets a deleted secret back, and the quarantined VM none."""
    read_secret = "cd /run/secrets && test -e .ready && cat hostkey.pem"
    assert RELEASED.sh("rm -f /run/secrets/hostkey.pem; echo $?") == "0"
    until("the VM has its secret again", lambda: RELEASED.sh(read_secret) == HOST_KEY, pause_s=5)
    assert QUARANTINED.sh(read_secret) == ""


def check_quarantine(active: str) -> None:
    """Check that one VM stays quarantined and blocked, and that the other stays released."""

    def was_checked() -> bool:
        verdict = QUARANTINED.verdict
        assert verdict.startswith("shut"), verdict
        return verdict.endswith(f"port 23 is open, says {active}")

    until(f"{active} has checked the VM", was_checked, pause_s=5)
    assert not QUARANTINED.reaches(RELEASED.address, 22)
    assert not partner_reaches(QUARANTINED, 22)
    assert RELEASED.verdict.startswith("free"), "it would fail a second check"
    assert RELEASED.reaches(clients.VIP, 443)


def download_command(*options: str) -> list[str]:
    """Return the command that downloads the appliance."""
    url = clients.read("marketapp.info", 0).findtext("SOURCE", "")
    files = ("--cacert", str(clients.CA), "--output", str(_DOWNLOADED))
    return ["curl", "--silent", "--noproxy", "*", *files, *options, url]


def check_marketplace() -> None:
    """Check that the appliance can be downloaded with the right content."""

    def is_served() -> bool:
        run(*download_command())
        return _DOWNLOADED.read_bytes() == APPLIANCE_CONTENT.encode().ljust(APPLIANCE_BYTES, b"\0")

    until("the appliance is served", is_served, pause_s=5)


def check_costs(active: str) -> None:
    """Wait until the active node has counted usage since it took over, and the cost has grown.

    The file ``cost`` keeps the total of the previous call, which a failover must never reduce.
    """
    started_at = run_on(active, "stat --format=%Y /run/b2ct-jail/started")
    cost_file = FOLDER / "cost"
    previous_cost = Decimal(cost_file.read_text() if cost_file.exists() else 0)

    def has_grown() -> bool:
        report = json.loads(run("b2ct", "usage", INVENTORY, "--json"))
        cost = Decimal(report["total"]["cost"])
        assert cost >= previous_cost
        cost_file.write_text(str(cost))
        counted_at = datetime.fromisoformat(report["counted"])
        return cost > previous_cost and counted_at.timestamp() > int(started_at)

    until("the cost has grown", has_grown, pause_s=30)


def check_api_filter() -> None:
    """Check that the API guard rejects an unsafe template text and accepts a harmless one."""
    succeeded, reason, *_ = clients.try_call("vm.update", RELEASED.id, 'NOTE="]"', 1)
    assert not succeeded
    assert REFUSAL_MARKER in reason
    clients.call("vm.update", RELEASED.id, 'NOTE="Grace <grace@example.org>"', 1)


def check_local_ports(node: str) -> None:
    """Check that an unprivileged local user cannot reach OpenNebula's internal ports.

    Only the real oned listens on its event port, so socat replaces it, also on the standby.
    ``knock`` prints the reachable sockets, and ``route`` prints why a call would bypass the API
    guard.
    """
    run_on(node, "systemd-run --collect -u events socat TCP-LISTEN:2101,fork,reuseaddr /dev/null")
    run_on(node, "socat -u /dev/null TCP:127.0.0.1:2101,retry=60")
    sockets = " ".join(f"tcp:127.0.0.1:{port}" for port in (443, 2101, 2616, 5030))
    assert run_on(node, f"{_GUARD_AS_NOBODY} knock {sockets}") == "tcp:127.0.0.1:443"
    run_on(node, "systemctl stop events")
    assert run_on(node, f"{_GUARD_AS_NOBODY} route http://127.0.0.1:2633/RPC2") == ""


def check_all_services(active: str) -> None:
    check_quarantine(active)
    check_vpn()
    check_ec2()
    check_vm_secrets()
    check_marketplace()
    check_api_filter()
    check_local_ports(active)
    check_costs(active)


def check_standby(node: str) -> None:
    """Check that a standby node runs no service or VPN, and still guards its local ports."""
    names = (*SERVICES, "vm-gateway", "tunnel-sites", "usage.timer")
    units = " ".join(f"b2ct-{name}" for name in names)
    assert set(run_on(node, f"systemctl is-active opennebula {units} || true").split()) == {
        "inactive"
    }
    assert run_on(node, "wg show interfaces") == ""
    check_local_ports(node)
