"""Tests of the nftables rules from the installer and from the ``base`` role."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.render.debian import view
from b2ct.verify.checks.test_base import _assert_no_other_drop_table
from b2ct.verify.openings import uncovered_rules
from tests.support.network.lvs_rules import run_in_new_netns, write_firewall


@dataclass(frozen=True)
class HostWithRules:
    """A fake testinfra host that loads these nftables files before each command."""

    files: tuple[Path, ...]

    def run(self, command: str) -> SimpleNamespace:
        load_rules = "".join(f"nft --file {file} && " for file in self.files)
        result = run_in_new_netns(f"{load_rules}{command}")
        assert result.returncode == 0, result.stderr
        return SimpleNamespace(stdout=result.stdout)


@pytest.fixture
def installer_rules(tmp_path: Path) -> Path:
    """Write the installer's firewall rules to a file, and return its path."""
    file = tmp_path / "installed.conf"
    file.write_text("\n".join(view._NFTABLES_CONF) + "\n")
    return file


def test_base_role_replaces_the_installers_firewall_rules(
    tmp_path: Path, installer_rules: Path
) -> None:
    """Otherwise every port except SSH would stay closed until the server reboots."""
    _assert_no_other_drop_table(HostWithRules((installer_rules, write_firewall(tmp_path, "node1"))))


def test_verify_reports_foreign_nftables_table_that_drops_packets(
    tmp_path: Path, installer_rules: Path
) -> None:
    foreign_rules = tmp_path / "other.conf"
    foreign_rules.write_text(installer_rules.read_text().replace("inet b2ct", "inet filter"))
    with pytest.raises(AssertionError, match="nft delete table inet filter"):
        _assert_no_other_drop_table(
            HostWithRules((foreign_rules, write_firewall(tmp_path, "node1")))
        )


def test_ranges_merged_by_nftables_equal_the_separate_rules():
    """``uncovered_rules(a, b)`` returns the rules of a that open something which b does not.

    A rule is (protocol, ports, source), where an empty source is any address.
    """
    sources = ("10.0.0.200/29", "10.0.0.208/31")
    separate = {("tcp", port, source) for port in ("4482", "4483") for source in sources}
    merged = {("tcp", "4482-4483", "10.0.0.200-10.0.0.209")}
    assert uncovered_rules(separate, merged) == uncovered_rules(merged, separate) == []
    for rule in separate:
        assert uncovered_rules(merged, separate - {rule}) == [*merged]
    extra_rules = [
        ("tcp", "4482-4484", sources[0]),
        ("tcp", "4482", "10.0.0.210"),
        ("tcp", "4482", ""),
    ]
    extra_rules += [
        ("udp", "4482", sources[0]),
        ("tcp", "4482", "::a00:c8"),
        ("vrrp", "", sources[0]),
    ]
    assert uncovered_rules(extra_rules, separate) == sorted(extra_rules)
