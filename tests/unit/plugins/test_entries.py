"""The ``entries`` option: one module call each for users, groups, quotas, ACLs and templates."""

from __future__ import annotations

import ast
import io
import json
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.deploy import playbook
from b2ct.deploy.events import Event
from b2ct.deploy.plan import Planner
from b2ct.deploy.results import Outcome
from b2ct.text import debug
from b2ct.text.redact import Redactor
from tests.support.doubles.oned.faults import Fault
from tests.support.opennebula.cases import CASES, ObjectCase
from tests.support.opennebula.fixtures import ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

ROOT = Path(__file__).parents[3]
KINDS = ("group", "user", "template", "quota", "acl")


def make_entries(kind: str, count: int) -> list[dict[str, Any]]:
    """Return ``count`` entries of one kind, for objects named n0, n1 and so on."""
    return [
        {
            "group": {"name": name},
            "user": {"name": name, "password": f"hidden-{name}", "groups": [name]},
            "template": {"name": name, "owner": name},
            "quota": {"user": name, "vm": {"VMS": 3}},
            "acl": {"users": f"#{name}", "resources": ["HOST"], "rights": ["USE"]},
        }[kind]
        for name in (f"n{index}" for index in range(count))
    ]


@pytest.mark.parametrize(
    "case", [case for case in CASES if case.kind in KINDS], ids=lambda case: case.kind
)
def test_list_entry_behaves_like_the_arguments_for_a_single_object(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    """Compare both forms of the task while it creates, updates and removes an object."""
    for kind, task in case.prerequisites:
        cloud.run_ok(kind, **task)
    for task in (case.first, case.first | case.update_options, case.removal_task):
        cloud.oned.calls.clear()
        single_result = cloud.run_ok(case.kind, check=True, **task)
        list_result = cloud.run_ok(case.kind, check=True, entries=[task])
        assert cloud.oned.changes() == []
        assert list_result["changes"] == single_result["changes"] != []
        assert list_result["diff"][0].items() > single_result["diff"].items()
        assert cloud.run_ok(case.kind, entries=[task])["changed"]
        assert not cloud.run_ok(case.kind, **task)["changed"]
        assert not cloud.run_ok(case.kind, entries=[task])["changed"]


def test_pools_are_read_once_and_each_entry_costs_a_few_calls(cloud: ModuleCloud) -> None:
    """Each pool is read once per task. ACL rules with numeric user IDs need a single call."""
    count = 10
    creation = [(kind, "present") for kind in KINDS]
    removal = [(kind, "absent") for kind in reversed(KINDS)]
    for kind, state in creation + removal:
        cloud.oned.calls.clear()
        assert (
            len(cloud.run_ok(kind, entries=make_entries(kind, count), state=state)["diff"]) == count
        )
        calls = Counter(method for method, _, _ in cloud.oned.calls)
        assert {calls[method] for method in calls if "pool" in method} == {1}
        assert calls.total() < 8 * count
    cloud.oned.calls.clear()
    rules = [
        rule | {"users": f"#{user_id}"} for user_id, rule in enumerate(make_entries("acl", count))
    ]
    cloud.run_ok("acl", entries=rules, state="absent")
    assert len(cloud.oned.calls) == 1


@pytest.mark.parametrize("count", [1, 20])
def test_unchanged_users_and_quotas_add_no_oned_calls(cloud: ModuleCloud, count: int) -> None:
    """Adding one entry costs the same number of calls after 1 or 20 unchanged ones."""
    cloud.run_ok("group", entries=make_entries("group", count + 1))
    for kind in ("user", "quota"):
        cloud.run_ok(kind, entries=make_entries(kind, count))
        cloud.oned.calls.clear()
        assert len(cloud.run_ok(kind, entries=make_entries(kind, count + 1))["changes"]) == 1
        assert len(cloud.oned.calls) == {"user": 5, "quota": 4}[kind]


def test_last_of_two_entries_for_a_quota_wins_despite_the_cached_pool(cloud: ModuleCloud) -> None:
    """The second entry equals the cached limit of 3, but must undo the first entry's 4."""
    cloud.run_ok("quota", group="users", vm={"VMS": 3})
    cloud.run_ok("quota", entries=[{"group": "users", "vm": {"VMS": limit}} for limit in (4, 3)])
    assert cloud.find_object("group", "users")["quotas"]["VM"][""]["VMS"] == "3"


def masked_for_callbacks(result: dict[str, Any]) -> str:
    """Return a module result as text, with secrets masked as ansible-core 2.22 and later do."""
    try:
        from ansible.module_utils.secrets import mask_secrets
    except ImportError:
        return str(result)
    return mask_secrets(str(result))


def test_all_bad_entries_are_reported_and_good_ones_are_still_applied(cloud: ModuleCloud) -> None:
    """Only ada is valid. No ``hidden-`` secret may show, even one that oned's error quotes."""
    users = [
        {"name": "refused", "password": "hidden-1"},
        {"name": "typed", "password": "hidden-2", "enabled": "perhaps"},
        {"name": "misspelt", "pasword": "hidden-3"},  # codespell:ignore pasword
        {"password": "hidden-4"},
        {"name": "nested", "template": {"TOKEN": "hidden-5", "A": None}},
        {"name": "homeless", "password": "hidden-6", "groups": ["nowhere"]},
        {"name": "ada", "password": "hidden-7", "template": {"PIN": "hidden-8"}}
        | {"secret_attributes": ["PIN"]},
    ]
    cloud.oned.faults.append(Fault("one.user.allocate", "refuse", words="hidden-1 is weak"))
    result = cloud.run("user", entries=users)
    assert result["failed"] and result["changed"]
    assert [line.partition(":")[0] for line in result["msg"].splitlines()] == [
        *("user 'refused'", "entry 2 (typed)", "entry 3 (misspelt)", "entry 4"),
        *("entry 5 (nested)", "user 'homeless'"),
    ]
    assert cloud.attributes("user", "ada")["PIN"] == "hidden-8"
    assert "hidden-" not in masked_for_callbacks(result)


@pytest.mark.parametrize("limit", ["inf", "nan"])
def test_inf_or_nan_limit_is_refused_and_other_quotas_are_applied(
    cloud: ModuleCloud, limit: str
) -> None:
    quotas = [{"all_users": True, "vm": {"VMS": limit}}, {"group": "users", "vm": {"VMS": 3}}]
    assert "write a number, unlimited or default" in cloud.run_failing("quota", entries=quotas)
    assert cloud.find_object("group", "users")["quotas"]["VM"][""]["VMS"] == "3"


@pytest.mark.parametrize(
    "invalid_option", [{"name": "ada"}, {"colour": "red"}, {"auth_file": "/missing"}]
)
def test_a_refused_task_shows_no_password(
    cloud: ModuleCloud, invalid_option: dict[str, str]
) -> None:
    result = cloud.run("user", entries=make_entries("user", 1), **invalid_option)
    assert result["failed"]
    assert "hidden-" not in str(result)


def test_a_single_object_still_needs_its_required_options(cloud: ModuleCloud) -> None:
    assert "name, entries" in cloud.run_failing("user")
    assert "name has no value" in cloud.run_failing("user", name=None)
    assert "resources, entries" in cloud.run_failing("acl", users="*")


def test_a_lost_call_stops_the_list_only_if_oned_is_gone(cloud: ModuleCloud) -> None:
    """After a lost call, the module asks for oned's version to see whether it still answers."""
    cloud.oned.faults.append(Fault("one.group.allocate", "drop-before"))
    result = cloud.run("group", entries=make_entries("group", 2))
    assert result["changes"][0] == "create group 'n1'"
    for method in ("one.group.allocate", "one.system.version"):
        cloud.oned.faults.append(Fault(method, "drop-before", times=9))
    result = cloud.run("group", entries=make_entries("group", 4))
    assert "stopped with 3 of the entries left" in result["msg"]
    assert "problems" not in result


def test_two_entries_with_the_same_name_update_one_object(cloud: ModuleCloud) -> None:
    cloud.run_ok("group", entries=[{"name": "a"}, {"name": "a", "template": {"B": "c"}}])
    assert cloud.attributes("group", "a")["B"] == "c"


def test_modules_avoid_top_level_tuple_assignment_that_ansible_doc_warns_of() -> None:
    for file in (ROOT / "plugins/modules").glob("*.py"):
        for statement in ast.parse(file.read_text()).body:
            assert all(
                isinstance(target, ast.Name) for target in getattr(statement, "targets", ())
            ), file


@pytest.mark.slow
def test_documented_suboptions_of_hosts_match_the_accepted_ones(cloud: ModuleCloud) -> None:
    name = "b2ct.cloud.opennebula_host"
    argv = [sys.executable, "-m", "ansible", "doc", "--json", name]
    output = subprocess.run(argv, capture_output=True, check=True, stdin=subprocess.DEVNULL)
    suboptions = json.loads(output.stdout)[name]["doc"]["options"]["hosts"]["suboptions"]
    refusal = cloud.run_failing("host", hosts=[{"name": "node1", "colour": "red"}])
    assert f"include: {', '.join(sorted(suboptions))}." in refusal


def run_role(
    cloud: ModuleCloud,
    folder: Path,
    count: int,
    *,
    check: bool = False,
    without_password: str = "",
    mitogen: bool = False,
) -> tuple[int, str, list[str]]:
    """Run the role with ``count`` objects per kind; return exit code, log and planned changes."""
    settings: dict[str, Any] = {f"{kind}s": make_entries(kind, count) for kind in KINDS}
    passwords = {user["name"]: user.pop("password") for user in settings["users"]}
    passwords.pop(without_password, None)
    settings |= {"user_passwords": passwords, "whole_site": True, "copy_folder": str(folder)}
    settings |= {"endpoint": cloud.oned.endpoint, "auth_file": str(cloud.auth_file)}
    variables = {f"opennebula_objects_{key}": value for key, value in settings.items()}
    variables |= {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    inventory = folder / "hosts.yml"
    inventory.write_text(yaml.safe_dump({"control": {"hosts": {"control1": variables}}}))
    play = "- {hosts: control, gather_facts: false, roles: [b2ct.cloud.opennebula_objects]}"
    log = io.StringIO()
    planner = Planner(io.StringIO(), ("opennebula",))
    ansible = playbook.AnsibleProcess(
        playbook.PlaybookOptions(inventory, check=check, verbosity=3, mitogen=mitogen)
    )

    def on_event(event: Event) -> None:
        assert "b2ct-call" not in str(event)
        planner.event(event)

    try:
        code = ansible.run(play, log, Redactor(()), on_event).code
    finally:
        ansible.close()
    assert "hidden-" not in log.getvalue()
    changes = planner.plan(("control1",), Outcome(())).changes
    return code, log.getvalue(), [f"{change.description}\n{change.diff}" for change in changes]


@pytest.mark.slow
def test_the_number_of_module_calls_does_not_depend_on_the_number_of_users(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    for count in (1, 30):
        code, log, _ = run_role(cloud, tmp_path, count)
        assert code == 0, log[-3000:]
        modules = [line for line in log.splitlines() if line.startswith("Using module file")]
        calls = Counter(Path(line).stem for line in modules if "opennebula_" in line)
        assert calls == {f"opennebula_{kind}": 1 for kind in KINDS} | {"opennebula_record": 2}
    assert cloud.oned.world.authenticate("n29:hidden-n29") is not None


@pytest.mark.slow
def test_role_reports_a_bad_user_and_still_sets_the_others_quotas(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    """n0 has no password, so the role sets the quotas, skips re-enabling users, and fails."""
    code, log, _ = run_role(cloud, tmp_path, 2, without_password="n0")
    assert code == 2
    assert "user 'n0' is new and has no password" in log
    assert re.search(r"Record what was made, and enable.*\n(task path: .*\n)?skipping: ", log)
    assert cloud.find_object("user", "n1")["quotas"]["VM"][""]["VMS"] == "3"
    # A user created by the failed run is still disabled once site.yml no longer has it.
    withdrawn = cloud.run_ok("record", objects={}, moment="before")["changes"]
    assert "disable user 'n1'" in withdrawn


@pytest.mark.slow
def test_a_plan_has_one_change_for_each_object(cloud: ModuleCloud, tmp_path: Path) -> None:
    code, log, changes = run_role(cloud, tmp_path, 2, check=True)
    assert code == 0, log[-3000:]
    assert cloud.oned.changes() == []
    first, second = (change for change in changes if change.startswith("manage the templates"))
    assert "template 'n0'\n" in first and "+owner: n0" in first
    assert "template 'n1'\n" in second and "n0" not in second


@pytest.mark.slow
@pytest.mark.ansible_release
@pytest.mark.parametrize("mitogen", [False, True])
def test_debug_mode_logs_each_oned_call_of_the_modules_once(
    cloud: ModuleCloud, tmp_path: Path, capsys: pytest.CaptureFixture[str], mitogen: bool
) -> None:
    with debug.enabled():
        code, log, _ = run_role(cloud, tmp_path, 2, mitogen=mitogen)
    assert code == 0, log[-3000:]
    output = capsys.readouterr().err
    logged = re.findall(r"(?m)^debug: \d+\.\d+ s oned control1: (\S+) -> ", output)
    assert Counter(logged) == Counter(method for method, _, _ in cloud.oned.calls)
    assert "hidden-" not in output


@pytest.mark.parametrize("check", [False, True])
def test_two_acl_rules_for_the_same_users_and_resources_are_refused(
    cloud: ModuleCloud, check: bool
) -> None:
    """``@1`` is the group ``users`` by ID. Two such rules pass only if their rights agree."""
    first = {"users": "@users", "resources": ["HOST"], "rights": ["USE"]}
    cloud.run_ok("acl", entries=[first, first | {"users": "@1"}])
    cloud.oned.calls.clear()
    second = first | {"users": "@1", "rights": ["MANAGE"]}
    refusal = cloud.run_failing("acl", check=check, entries=[first, second])
    assert "rule @1 HOST/* has the same users and resources as rule @users HOST/*" in refusal
    assert cloud.oned.changes() == []


def test_check_mode_does_not_mistake_a_missing_cluster_for_cluster_0(cloud: ModuleCloud) -> None:
    """The clusters a and b do not exist yet, so their rules differ from that for ``default``."""
    rule = {"users": "@users", "resources": ["HOST"], "which": "%default", "rights": ["USE"]}
    cloud.run_ok("acl", **rule)
    new = [rule | {"which": "%a", "rights": ["MANAGE"]}, rule | {"which": "%b"}]
    assert cloud.run_ok("acl", check=True, entries=new)["changes"] == [
        "add rule @users HOST/%a MANAGE #0",
        "add rule @users HOST/%b USE #0",
    ]
