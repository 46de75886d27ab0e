"""The rules of nftables that a server has from its installation, and those of the role ``base``."""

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
class Loaded:
    """A host on which nft has loaded some files, one after the other."""

    files: tuple[Path, ...]

    def run(self, command: str) -> SimpleNamespace:
        load = "".join(f"nft --file {file} && " for file in self.files)
        done = run_in_new_netns(f"{load}{command}")
        assert done.returncode == 0, done.stderr
        return SimpleNamespace(stdout=done.stdout)


@pytest.fixture
def installed(tmp_path: Path) -> Path:
    """Write the installer's firewall rules to a file, and return its path."""
    file = tmp_path / "installed.conf"
    file.write_text("\n".join(view._NFTABLES_CONF) + "\n")
    return file


def test_the_role_replaces_the_rules_of_the_installer(tmp_path: Path, installed: Path) -> None:
    """Else everything but ssh would stay closed until the server restarts."""
    _assert_no_other_drop_table(Loaded((installed, write_firewall(tmp_path, "node1"))))


def test_the_check_names_a_table_that_closes_ports(tmp_path: Path, installed: Path) -> None:
    other = tmp_path / "other.conf"
    other.write_text(installed.read_text().replace("inet b2ct", "inet filter"))
    with pytest.raises(AssertionError, match="nft delete table inet filter"):
        _assert_no_other_drop_table(Loaded((other, write_firewall(tmp_path, "node1"))))


def test_rules_that_nftables_has_joined_are_the_same():
    sources = ("10.0.0.200/29", "10.0.0.208/31")
    needed = {("tcp", port, source) for port in ("4482", "4483") for source in sources}
    joined = {("tcp", "4482-4483", "10.0.0.200-10.0.0.209")}
    assert uncovered_rules(needed, joined) == uncovered_rules(joined, needed) == []
    for one in needed:
        assert uncovered_rules(joined, needed - {one}) == [*joined]
    wider = [("tcp", "4482-4484", sources[0]), ("tcp", "4482", "10.0.0.210"), ("tcp", "4482", "")]
    wider += [("udp", "4482", sources[0]), ("tcp", "4482", "::a00:c8"), ("vrrp", "", sources[0])]
    assert uncovered_rules(wider, needed) == sorted(wider)
