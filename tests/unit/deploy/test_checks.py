"""A check that made a role run is asked again at the end of the deployment."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from b2ct.load import VaultOptions, read_site
from b2ct.maintain.site import open_site
from b2ct.remote.fleet import Login
from b2ct.verify.areas import BUILTIN_CHECKS, areas
from tests.support.deploy.fixtures import PASSWORD, Run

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
    monkeypatch.setattr("b2ct.deploy.checks.RECHECK_INTERVAL_S", 0, raising=False)
    (scratch / "old").touch()
    code, output, asked = deploy(2, "--limit", "node1")
    assert (code, asked) == (0, 3), output
    assert "note: node1: a check does not pass yet: The kernel is new: a restart is due" in output
    assert "note: node1: a check does not pass yet: The neighbour answers" in output

    monkeypatch.setattr("b2ct.deploy.checks.RECHECK_TIMEOUT_S", 0)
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


OF_PARTNER = '''\
from pathlib import Path
GROUPS = ("hypervisor",)
ROLES = ("writer",)
OUTSIDE = ("test_partner",)

def test_partner():
    """The partner answers"""
    assert False, "it is down"

def test_fan():
    """The fan turns"""
    assert False, "it stands"
'''


@pytest.mark.slow
def test_no_role_runs_for_an_outside_party_or_an_ignored_check(
    b2ct: Run, scratch: Path, site: Path
) -> None:
    (site / "checks").mkdir()
    (site / "checks/test_own.py").write_text(OF_PARTNER)
    (scratch / "flag").touch()
    assert b2ct("deploy", "node1").exit_code == 0
    done = b2ct("deploy", "node1", "--ignore-check", "own.test_fan")
    assert done.exit_code == 0 and "writer runs" not in done.output, done.output
    assert "(an outside party has failed): The partner answers: it is down" in done.output
    assert "(ignored, as requested): The fan turns" in done.output


OF_WRITER = '''\
from pathlib import Path
GROUPS = ("hypervisor",)
ROLES = ("writer",)
ALSO = ("test_peers maker",)

def test_peers(variables):
    """It knows its peers"""
    assert Path("{scratch}/peers").read_text() == variables["writer_peers"]

def test_service():
    """The service runs"""
    assert Path("{scratch}/running").exists()
'''
PEERS = """\
- name: Write the peers
  ansible.builtin.copy: {content: "{{ writer_peers }}", dest: "{{ scratch }}/peers", mode: "0600"}
  throttle: 1
"""


@pytest.mark.slow
def test_only_what_can_mend_a_check_runs(b2ct: Run, scratch: Path, site: Path, stages: Path):
    role = stages.parent / "roles/writer"
    (role / "tasks/peers.yml").write_text(PEERS)
    with (role / "tasks/main.yml").open("a") as tasks:
        tasks.write("- ansible.builtin.import_tasks: peers.yml\n")
        tasks.write(f"- ansible.builtin.command: touch {scratch}/running\n")
    (role / "meta/b2ct.yml").write_text("{hosts: alone, steps: {peers.yml: [writer_peers]}}")
    specs = "argument_specs: {main: {options: {writer_peers: {}, writer_more: {}}}}"
    (role / "meta/argument_specs.yml").write_text(specs)
    (site / "checks").mkdir()
    (site / "checks/test_own.py").write_text(OF_WRITER.format(scratch=scratch))
    (scratch / "flag").touch()

    writer = ["Write the file", "Write the peers"]
    maker = ["Make the folder"]

    def deploy(peers: str, more: str = "") -> list[str]:
        (site / "host_vars").mkdir(exist_ok=True)
        for name in read_site(site).site.nodes:
            values = {"writer_peers": peers, "writer_more": more}
            (site / f"host_vars/{name}.yml").write_text(json.dumps(values))
        done = b2ct("deploy", "node1", "--json")
        assert done.exit_code == 0, done.output
        rows = map(json.loads, done.stdout.splitlines())
        return [row["task"] for row in rows if "host" in row and row["task"] in writer + maker]

    assert deploy("a") == writer + maker
    assert deploy("b") == ["Write the peers"]
    assert deploy("b") == []
    # The role is due anyway: that its check fails beforehand runs no other one.
    assert deploy("c", "more") == writer
    # What the step cannot mend is found after it.
    (scratch / "running").unlink()
    assert deploy("d", "more") == ["Write the peers", *writer]
    assert deploy("d", "more") == []


def test_the_areas_name_checks_that_they_have() -> None:
    named = [
        (one, name)
        for one in areas([BUILTIN_CHECKS])
        for name in (
            *one.later,
            *one.of_others,
            *one.of_hypervisors,
            *one.outside,
            *one.limit,
            *one.not_needed,
            *(line.split()[0] for line in one.also),
        )
    ]
    assert named
    functions = [(one, name.partition("[")[0]) for one, name in named]
    assert [name for one, name in functions if f"def {name}(" not in one.file.read_text()] == []
