"""A check that made a role run is asked again at the end of the deployment."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from b2ct.load import VaultOptions, read_site
from b2ct.maintain.site import open_site
from b2ct.remote.fleet import Login
from b2ct.verify.areas import BUILTIN_CHECKS, areas
from tests.unit.deploy.conftest import PASSWORD, Run

CHECKS = '''\
from pathlib import Path
GROUPS = ("hypervisor",)
ROLES = ("writer",)
LATER = ("test_restarted",)
OF_OTHERS = ("test_neighbour",)
SCRATCH = Path("{scratch}")

def test_bridge():
    """The bridge has its port"""
    with (SCRATCH / "asked").open("a") as file:
        file.write("x")
    assert (SCRATCH / "asked").stat().st_size > int((SCRATCH / "fails").read_text()), "it has none"

def test_restarted():
    """The kernel is new"""
    assert not (SCRATCH / "old").exists(), "a restart is due"

def test_neighbour():
    """The neighbour answers"""
    assert not (SCRATCH / "old").exists(), "it is silent"
'''


@pytest.mark.slow
def test_a_check_is_asked_again(
    b2ct: Run, scratch: Path, site: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deploy(fails: int, *words: str) -> tuple[int, str, int]:
        """Deploy while the bridge's check fails so many times; also return how often it ran."""
        (scratch / "fails").write_text(str(fails))
        (scratch / "asked").write_text("")
        done = b2ct("deploy", *words)
        output = done.stdout if "--json" in words else done.output
        return done.exit_code, output, len((scratch / "asked").read_text())

    (site / "checks").mkdir()
    (site / "checks" / "test_own.py").write_text(CHECKS.format(scratch=scratch))
    (scratch / "flag").touch()
    assert deploy(0)[::2] == (0, 0)
    assert deploy(0)[::2] == (0, 1), "an unchanged site is asked once"

    # It needs some time; the others need a restart, or a node that is not in the run.
    monkeypatch.setattr("b2ct.deploy.checks.PAUSE_S", 0, raising=False)
    (scratch / "old").touch()
    code, output, asked = deploy(2, "--limit", "node1")
    assert (code, asked) == (0, 3), output
    assert "note: node1: a check does not pass yet: The kernel is new: a restart is due" in output
    assert "note: node1: a check does not pass yet: The neighbour answers" in output

    monkeypatch.setattr("b2ct.deploy.checks.PATIENCE_S", 0)
    code, output, _ = deploy(99, "--json")
    (event,) = (one for one in map(json.loads, output.splitlines()) if one["event"] == "checks")
    assert code == 1
    assert [(one["host"], one["message"]) for one in event["unfinished"]] == [
        ("node1", "a check still fails: The bridge has its port: it has none"),
        ("node1", "a check still fails: The neighbour answers: it is silent"),
    ]

    # A removal must still take its node out of Pacemaker, and then checks the site itself.
    with open_site(read_site(site), VaultOptions(password_files=(PASSWORD,)), Login()) as running:
        assert not running.deploy()


def test_the_areas_name_checks_that_they_have() -> None:
    named = [(one, name) for one in areas([BUILTIN_CHECKS]) for name in one.later + one.of_others]
    assert named
    functions = [(one, name.partition("[")[0]) for one, name in named]
    assert [name for one, name in functions if f"def {name}(" not in one.file.read_text()] == []
