"""b2ct show has the HA pair, the SAN and fencing, as text and as HTML."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.sites.san_site import IPMI, WWID, san_site

REFERENCE = Path(__file__).resolve().parents[3] / "inventories/reference"
pytestmark = pytest.mark.parametrize("form", ["text", "html"])


def shown(site: Path, form: str) -> str:
    """Return the words that a reader sees."""
    done = CliRunner().invoke(main, ["show", str(site), "--format", form])
    assert done.exit_code == 0, done.output
    return " ".join(re.sub(r"<[^>]*>", " ", done.stdout).split())


def test_the_reference_site(form: str) -> None:
    words = shown(REFERENCE, form)
    expected = (
        "Engine Heartbeat",
        "Virtual IP 10.20.0.5",
        "DRBD replicates over replica",
        "DRBD volume images 100 GiB at /var/lib/one",
        "Transport Fibre Channel",
        f"LUN disk1 {WWID}, 2 paths",
        "Members node1, node2",
        "node2 1 fence_ipmilan bmc-node2.cloud.example.org b2ct",
    )
    assert [row for row in expected if row not in words] == []


def test_portals_and_levels_but_no_secret_option(form: str, tmp_path: Path) -> None:
    pdu = "{agent: fence_apc_snmp, options: {ip: pdu, plug: N, community: hunter2}}"
    iscsi = "iscsi\n  iscsi: {portals: [10.20.0.8, 10.20.0.9], targets: [iqn.2003-01.org.a:b]}"
    (tmp_path / "site.yml").write_text(san_site(f"{IPMI}, {pdu}").replace(" fc", f" {iscsi}"))
    words = shown(tmp_path, form)
    assert "Portals 10.20.0.8, 10.20.0.9 Targets iqn.2003-01.org.a:b" in words
    assert "node1 2 fence_apc_snmp pdu, plug 1" in words
    assert "hunter2" not in words
    assert "HA pair" not in words
