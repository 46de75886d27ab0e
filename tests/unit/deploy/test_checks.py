"""A failing check that triggered a role is repeated at the end of the deployment."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from b2ct.load import VaultOptions, read_site
from b2ct.maintain.site import open_site
from b2ct.remote.fleet import Login
from b2ct.verify.areas import BUILTIN_CHECKS, areas
from tests.support.deploy.fixtures import PASSWORD, Run

BRIDGE_CHECKS = '''\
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
def test_failed_check_is_retried_after_deploy_until_timeout(
    b2ct: Run, scratch: Path, site: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A failing check reruns its role, and is then repeated until it passes or time is up.

    The site's bridge check fails a given number of times, and its other two checks fail while the
    file ``old`` exists. ``[::2]`` selects the exit code and the number of bridge check runs.
    """

    def deploy(failures: int, *args: str) -> tuple[int, str, int]:
        """Deploy with a check that fails ``failures`` times; return code, output, check runs."""
        (scratch / "fails").write_text(str(failures))
        (scratch / "asked").write_text("")
        result = b2ct("deploy", *args)
        output = result.stdout if "--json" in args else result.output
        return result.exit_code, output, len((scratch / "asked").read_text())

    (site / "checks").mkdir()
    (site / "checks" / "test_own.py").write_text(BRIDGE_CHECKS.format(scratch=scratch))
    (scratch / "flag").touch()
    assert deploy(0)[::2] == (0, 0)
    assert deploy(0)[::2] == (0, 1), "an unchanged site is asked once"

    # The bridge check passes on the third try. The other two checks need a restart, or a node that
    # is not in the run.
    monkeypatch.setattr("b2ct.deploy.checks.RECHECK_INTERVAL_S", 0, raising=False)
    (scratch / "old").touch()
    code, output, check_runs = deploy(2, "node1")
    assert (code, check_runs) == (0, 3), output
    assert "note: node1: a check does not pass yet: The kernel is new: a restart is due" in output
    assert "note: node1: a check does not pass yet: The neighbour answers" in output

    monkeypatch.setattr("b2ct.deploy.checks.RECHECK_TIMEOUT_S", 0)
    code, output, _ = deploy(99, "--json")
    (event,) = (
        record for record in map(json.loads, output.splitlines()) if record["event"] == "checks"
    )
    assert code == 1
    assert [(entry["host"], entry["message"]) for entry in event["unfinished"]] == [
        ("node1", "a check still fails: The bridge has its port: it has none"),
        ("node1", "a check still fails: The neighbour answers: it is silent"),
    ]

    # A node removal must still be able to take the node out of Pacemaker; it checks the site itself
    # afterwards.
    with open_site(read_site(site), VaultOptions(password_files=(PASSWORD,)), Login()) as running:
        assert not running.deploy()


PARTNER_CHECKS = '''\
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
    """Both custom checks always fail, yet the second deploy must not rerun the role.

    One is listed in ``OUTSIDE``, because it tests a service beyond the site. The other is named
    with ``--ignore-check``.
    """
    (site / "checks").mkdir()
    (site / "checks/test_own.py").write_text(PARTNER_CHECKS)
    (scratch / "flag").touch()
    assert b2ct("deploy", "node1").exit_code == 0
    result = b2ct("deploy", "node1", "--ignore-check", "own.test_fan")
    assert result.exit_code == 0 and "writer runs" not in result.output, result.output
    assert "(an outside party has failed): The partner answers: it is down" in result.output
    assert "(ignored, as requested): The fan turns" in result.output


WRITER_CHECKS = '''\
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
PEERS_TASKS = """\
- name: Write the peers
  ansible.builtin.copy: {content: "{{ writer_peers }}", dest: "{{ scratch }}/peers", mode: "0600"}
  throttle: 1
"""


@pytest.mark.slow
def test_deploy_runs_only_steps_and_roles_that_can_fix_failed_check(
    b2ct: Run, scratch: Path, site: Path, stages: Path
):
    """A step is a task file that can run without the rest of its role.

    ``writer_peers`` affects only the step peers.yml, and ``writer_more`` the whole writer role. The
    site's checks test the peers file and the file ``running``, which only the whole role creates. A
    failing peers check may also trigger the maker role.
    """
    role = stages.parent / "roles/writer"
    (role / "tasks/peers.yml").write_text(PEERS_TASKS)
    with (role / "tasks/main.yml").open("a") as tasks:
        tasks.write("- ansible.builtin.import_tasks: peers.yml\n")
        tasks.write(f"- ansible.builtin.command: touch {scratch}/running\n")
    (role / "meta/b2ct.yml").write_text("{hosts: alone, steps: {peers.yml: [writer_peers]}}")
    specs = "argument_specs: {main: {options: {writer_peers: {}, writer_more: {}}}}"
    (role / "meta/argument_specs.yml").write_text(specs)
    (site / "checks").mkdir()
    (site / "checks/test_own.py").write_text(WRITER_CHECKS.format(scratch=scratch))
    (scratch / "flag").touch()

    writer_tasks = ["Write the file", "Write the peers"]
    maker_tasks = ["Make the folder"]

    def deploy(peers: str, more: str = "") -> list[str]:
        """Deploy with these host variables; return the writer and maker tasks that ran."""
        (site / "host_vars").mkdir(exist_ok=True)
        for name in read_site(site).site.nodes:
            values = {"writer_peers": peers, "writer_more": more}
            (site / f"host_vars/{name}.yml").write_text(json.dumps(values))
        result = b2ct("deploy", "node1", "--json")
        assert result.exit_code == 0, result.output
        rows = map(json.loads, result.stdout.splitlines())
        return [
            row["task"]
            for row in rows
            if "host" in row and row["task"] in writer_tasks + maker_tasks
        ]

    assert deploy("a") == writer_tasks + maker_tasks
    assert deploy("b") == ["Write the peers"]
    assert deploy("b") == []
    # The writer role must run anyway, so its check, which fails beforehand, triggers no other role.
    assert deploy("c", "more") == writer_tasks
    # A failure that the single step cannot fix is detected after that step, and then the whole role
    # runs.
    (scratch / "running").unlink()
    assert deploy("d", "more") == ["Write the peers", *writer_tasks]
    assert deploy("d", "more") == []


def test_check_areas_refer_only_to_checks_that_they_define() -> None:
    """An area is a file of checks. Its constants, such as ``LATER``, list checks by name."""
    listed_checks = [
        (area, name)
        for area in areas([BUILTIN_CHECKS])
        for name in (
            *area.later,
            *area.of_others,
            *area.of_hypervisors,
            *area.outside,
            *area.limit,
            *area.not_needed,
            *(line.split()[0] for line in area.also),
        )
    ]
    assert listed_checks
    functions = [(area, name.partition("[")[0]) for area, name in listed_checks]
    assert [name for area, name in functions if f"def {name}(" not in area.file.read_text()] == []
