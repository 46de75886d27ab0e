"""Test the identity (files, volumes and accounts) that a lab sends to each guest."""

from __future__ import annotations

from pathlib import Path

from b2ct.lab.identity import identity
from b2ct.lab.plan import plan_lab
from b2ct.lab.settings import Settings
from b2ct.load import load_site
from b2ct.system.ssh_keys import new_key

SITES = Path(__file__).resolve().parents[2] / "lab/sites"


def test_identity_has_network_files_secrets_volumes_and_ssh_keys() -> None:
    """The identity is what the lab sends to a new guest to make it a particular node.

    ``@{`` would be a placeholder that was not filled in.
    """
    site = load_site(SITES / "ha2")
    guest = plan_lab(site, Settings.model_validate({})).guests[0]
    host_key = new_key("control1")
    guest_identity = identity(
        site, guest, lab_key="ssh-ed25519 AAAA lab\n", host_key=host_key, power_port=1, token="t0"
    )
    files = {file["path"]: file for file in guest_identity["files"]}
    service_unit = files["/etc/systemd/network/30-b2ct-lan0.network"]["content"]
    assert "Address=10.77.0.11/24" in service_unit
    assert "@{" not in "".join(file["content"] for file in guest_identity["files"])
    # Traffic for an unplugged private network must not be routed through the host instead.
    blocked_routes = files["/etc/systemd/network/10-b2ctlab.network.d/site.conf"]["content"]
    assert "Destination=10.78.0.0/24\nType=unreachable\nTable=77\n" in blocked_routes
    private_paths = [file["path"] for file in guest_identity["files"] if file["mode"] & 0o077 == 0]
    assert private_paths == ["/etc/b2ctlab/power.json", "/etc/ssh/ssh_host_ed25519_key"]
    assert guest_identity["volumes"] == {"database": 256 << 20}
    assert guest_identity["accounts"][0]["keys"][-1] == "ssh-ed25519 AAAA lab"
