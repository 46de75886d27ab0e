"""Tests that ``b2ct show`` lists the HA pair, the SAN and fencing, as text and as HTML."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.sites.san_site import IPMI, WWID, san_site

REFERENCE = Path(__file__).resolve().parents[3] / "inventories/reference"
pytestmark = pytest.mark.parametrize("form", ["text", "html"])


def visible_text(site: Path, form: str) -> str:
    """Run ``b2ct show``; return its output without HTML tags or repeated whitespace."""
    result = CliRunner().invoke(main, ["show", str(site), "--format", form])
    assert result.exit_code == 0, result.output
    return " ".join(re.sub(r"<[^>]*>", " ", result.stdout).split())


def test_show_lists_ha_pair_san_and_fencing_of_reference_site(form: str) -> None:
    output = visible_text(REFERENCE, form)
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
    assert [row for row in expected if row not in output] == []


def test_show_lists_iscsi_portals_and_fence_levels_but_no_secrets(
    form: str, tmp_path: Path
) -> None:
    pdu = "{agent: fence_apc_snmp, options: {ip: pdu, plug: N, community: hunter2}}"
    iscsi = "iscsi\n  iscsi: {portals: [10.20.0.8, 10.20.0.9], targets: [iqn.2003-01.org.a:b]}"
    (tmp_path / "site.yml").write_text(san_site(f"{IPMI}, {pdu}").replace(" fc", f" {iscsi}"))
    output = visible_text(tmp_path, form)
    assert "Portals 10.20.0.8, 10.20.0.9 Targets iqn.2003-01.org.a:b" in output
    assert "node1 2 fence_apc_snmp pdu, plug 1" in output
    assert "hunter2" not in output
    assert "HA pair" not in output
