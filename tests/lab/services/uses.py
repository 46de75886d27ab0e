"""Use each service as its users do. These functions run before and after each failover."""

from __future__ import annotations

import json
from datetime import datetime
from decimal import Decimal

from b2ct.node.programs.guard.relay import REFUSAL_MARKER
from tests.lab.runs import until
from tests.lab.services import clients
from tests.lab.services.guests import Guest
from tests.lab.services.nodes import INVENTORY, on
from tests.opennebula.first_site import FOLDER, attempt, run

RELEASED = Guest(0)
QUARANTINED = Guest(1)
#: The EC2 client token of the quarantined VM.
TOKEN = "before-the-failover"
HOST_KEY = "not-a-real-host-key"
APPLIANCE = "the-disk-of-an-appliance"
#: More than the buffers of a connection hold.
APPLIANCE_BYTES = 16 << 20
PARTNER = ("10.214.0.1", 7000)
SERVICES = ("vpn", "ec2", "jail", "machine-secrets", "marketplace")
_DOWNLOADED = FOLDER / "appliance"
_GUARD_AS_NOBODY = "cd / && runuser -u nobody -- /usr/local/sbin/b2ct-guard"


def partner_reaches(guest: Guest, port: int) -> bool:
    connect = ("busybox", "nc", "-w", "8", guest.address, str(port), "-e", "true")
    return attempt("ip", "netns", "exec", "padova", *connect).returncode == 0


def vpn() -> None:
    until("the other site reaches the VM", lambda: partner_reaches(RELEASED, 22))
    assert not partner_reaches(RELEASED, 23), "the port is open in the VM, but not in vpn.sites"
    assert RELEASED.reaches(*PARTNER)


def ec2() -> None:
    instance = clients.run_instance(TOKEN)
    assert int(instance.removeprefix("i-"), 16) == QUARANTINED.id, "a repeated call starts no VM"
    (reservation,) = clients.ec2().describe_instances(InstanceIds=[instance])["Reservations"]
    assert reservation["Instances"][0]["State"]["Name"] == "running"


def secrets() -> None:
    read = "cd /run/secrets && test -e .ready && cat hostkey.pem"
    assert RELEASED.sh("rm -f /run/secrets/hostkey.pem; echo $?") == "0"
    until("the VM has its secret again", lambda: RELEASED.sh(read) == HOST_KEY, pause_s=5)
    assert QUARANTINED.sh(read) == ""


def quarantine(active: str) -> None:
    def was_checked() -> bool:
        verdict = QUARANTINED.verdict
        assert verdict.startswith("shut"), verdict
        return verdict.endswith(f"port 23 is open, says {active}")

    until(f"{active} has checked the VM", was_checked, pause_s=5)
    assert not QUARANTINED.reaches(RELEASED.address, 22)
    assert not partner_reaches(QUARANTINED, 22)
    assert RELEASED.verdict.startswith("free"), "it would fail a second check"
    assert RELEASED.reaches(clients.VIP, 443)


def download(*options: str) -> list[str]:
    """Return the command that downloads the appliance."""
    url = clients.read("marketapp.info", 0).findtext("SOURCE", "")
    files = ("--cacert", str(clients.CA), "--output", str(_DOWNLOADED))
    return ["curl", "--silent", "--noproxy", "*", *files, *options, url]


def marketplace() -> None:
    def is_served() -> bool:
        run(*download())
        return _DOWNLOADED.read_bytes() == APPLIANCE.encode().ljust(APPLIANCE_BYTES, b"\0")

    until("the appliance is served", is_served, pause_s=5)


def costs(active: str) -> None:
    """Wait until this node's timer has counted; the cost must have grown since the last call."""
    started = on(active, "stat --format=%Y /run/b2ct-jail/started")
    last_cost = FOLDER / "cost"
    before = Decimal(last_cost.read_text() if last_cost.exists() else 0)

    def has_grown() -> bool:
        report = json.loads(run("b2ct", "usage", INVENTORY, "--json"))
        cost = Decimal(report["total"]["cost"])
        assert cost >= before
        last_cost.write_text(str(cost))
        counted = datetime.fromisoformat(report["counted"])
        return cost > before and counted.timestamp() > int(started)

    until("the cost has grown", has_grown, pause_s=30)


def api_filter() -> None:
    succeeded, reason, *_ = clients.attempt("vm.update", RELEASED.id, 'NOTE="]"', 1)
    assert not succeeded
    assert REFUSAL_MARKER in reason
    clients.call("vm.update", RELEASED.id, 'NOTE="Grace <grace@example.org>"', 1)


def local_ports(node: str) -> None:
    """Only the real oned listens on its event port, so socat does here, also on the standby."""
    on(node, "systemd-run --collect -u events socat TCP-LISTEN:2101,fork,reuseaddr /dev/null")
    on(node, "socat -u /dev/null TCP:127.0.0.1:2101,retry=60")
    sockets = " ".join(f"tcp:127.0.0.1:{port}" for port in (443, 2101, 2616, 5030))
    assert on(node, f"{_GUARD_AS_NOBODY} knock {sockets}") == "tcp:127.0.0.1:443"
    on(node, "systemctl stop events")
    assert on(node, f"{_GUARD_AS_NOBODY} route http://127.0.0.1:2633/RPC2") == ""


def everything(active: str) -> None:
    quarantine(active)
    vpn()
    ec2()
    secrets()
    marketplace()
    api_filter()
    local_ports(active)
    costs(active)


def standby(node: str) -> None:
    names = (*SERVICES, "vm-gateway", "tunnel-sites", "usage.timer")
    units = " ".join(f"b2ct-{name}" for name in names)
    assert set(on(node, f"systemctl is-active opennebula {units} || true").split()) == {"inactive"}
    assert on(node, "wg show interfaces") == ""
    local_ports(node)
