"""The module for each kind of OpenNebula object: create, change, remove, check mode and errors."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from tests.support.doubles.oned import Fault
from tests.support.opennebula.cases import CASES, ObjectCase
from tests.support.opennebula.fixtures import PASSWORD, ModuleCloud, cloud
from tests.support.opennebula.object_kinds import create_prerequisites

__all__ = ["cloud"]  # for pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.parametrize("case", CASES, ids=[case.kind for case in CASES]),
]


def snapshot_objects(cloud: ModuleCloud) -> dict[str, Any]:
    return copy.deepcopy(cloud.oned.world.data["objects"])


def test_create_is_idempotent(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    first_result = cloud.run_ok(case.kind, **case.first)
    assert first_result["changed"]
    assert case.create_method in cloud.oned.changes()
    assert first_result["diff"]["before"] != first_result["diff"]["after"] or case.kind == "cluster"
    cloud.oned.calls.clear()
    second_result = cloud.run_ok(case.kind, **case.first)
    assert not second_result["changed"]
    assert second_result["changes"] == []
    assert second_result["diff"]["before"] == second_result["diff"]["after"] == ""
    assert cloud.oned.changes() == []
    assert second_result["id"] == first_result["id"]
    assert not second_result.get("warnings")


def test_update_changes_the_object_in_place_and_is_idempotent(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    create_prerequisites(cloud, case)
    cloud.run_ok(case.kind, **case.first)
    cloud.oned.calls.clear()
    updated_task = {**case.first, **case.update_options}
    result = cloud.run_ok(case.kind, **updated_task)
    assert result["changed"]
    assert "; ".join(result["changes"]).startswith(case.expected_change)
    assert result["diff"]["before"] != result["diff"]["after"]
    if case.kind not in ("acl", "quota"):
        assert case.create_method not in cloud.oned.changes(), "it was made again"
    cloud.oned.calls.clear()
    assert not cloud.run_ok(case.kind, **updated_task)["changed"]
    assert cloud.oned.changes() == []


def test_remove_restores_the_earlier_state_and_is_idempotent(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    create_prerequisites(cloud, case)
    assert not cloud.run_ok(case.kind, **case.removal_task)["changed"]
    before = snapshot_objects(cloud)
    cloud.run_ok(case.kind, **case.first)
    assert snapshot_objects(cloud) != before
    assert cloud.run_ok(case.kind, **case.removal_task)["changed"]
    assert snapshot_objects(cloud) == before
    assert not cloud.run_ok(case.kind, **case.removal_task)["changed"]


def test_check_mode_reports_changes_without_making_them(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    create_prerequisites(cloud, case)
    before = snapshot_objects(cloud)
    dry_run = cloud.run_ok(case.kind, check=True, **case.first)
    assert dry_run["changed"] and dry_run["changes"]
    assert snapshot_objects(cloud) == before
    assert not cloud.run_ok(case.kind, check=True, **case.removal_task)["changed"]
    cloud.run_ok(case.kind, **case.first)
    before = snapshot_objects(cloud)
    cloud.oned.calls.clear()
    assert not cloud.run_ok(case.kind, check=True, **case.first)["changed"]
    dry_run = cloud.run_ok(case.kind, check=True, **{**case.first, **case.update_options})
    assert dry_run["changed"]
    assert "; ".join(dry_run["changes"]).startswith(case.expected_change)
    assert cloud.run_ok(case.kind, check=True, **case.removal_task)["changed"]
    assert snapshot_objects(cloud) == before
    assert cloud.oned.changes() == []


def test_check_mode_works_before_the_objects_dependencies_exist(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    """As in a site's first dry run, the objects that earlier tasks would create are missing."""
    before = snapshot_objects(cloud)
    dry_run = cloud.run_ok(case.kind, check=True, **case.first)
    assert dry_run["changed"]
    assert snapshot_objects(cloud) == before


def test_refusal_is_reported_with_oneds_message(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    before = snapshot_objects(cloud)
    cloud.oned.faults.append(Fault(case.create_method, "refuse", words="the moon is not full"))
    message = cloud.run_failing(case.kind, **case.first)
    assert f"oned refuses {case.create_method}: the moon is not full" in message
    assert "oned.log" in message
    assert snapshot_objects(cloud) == before
    cloud.run_ok(case.kind, **case.first)


@pytest.mark.parametrize("fault_kind", ["drop-before", "drop-after"])
def test_lost_connection_is_reported_and_a_rerun_creates_no_duplicate(
    cloud: ModuleCloud, case: ObjectCase, fault_kind: str
) -> None:
    create_prerequisites(cloud, case)
    cloud.oned.faults.append(Fault(case.create_method, fault_kind))
    message = cloud.run_failing(case.kind, **case.first)
    assert f"broke during {case.create_method}" in message
    assert "may have made this change or not" in message
    assert "run it again" in message
    attempts = [method for method, _, _ in cloud.oned.calls if method == case.create_method]
    assert len(attempts) == (1 if fault_kind == "drop-after" else 0), "a change was sent twice"
    cloud.run_ok(case.kind, **case.first)
    assert not cloud.run_ok(case.kind, **case.first)["changed"]
    if "name" in case.first:
        names = [
            entry["name"] for pool in snapshot_objects(cloud).values() for entry in pool.values()
        ]
        assert names.count(case.first["name"]) == 1


def test_wrong_credentials_fail_with_a_hint_and_change_nothing(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    create_prerequisites(cloud, case)
    before = snapshot_objects(cloud)
    cloud.auth_file.write_text("oneadmin:not-the-password\n")
    result = cloud.run(case.kind, **case.first)
    assert result["failed"]
    assert f"does not accept the login in {cloud.auth_file}" in result["msg"]
    assert "oneuser passwd" in result["msg"]
    assert "not-the-password" not in str(result)
    assert snapshot_objects(cloud) == before


def test_module_result_contains_no_secret(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    task = copy.deepcopy(case.first)
    secret = "hunter2-of-the-case"
    if isinstance(task.get("template"), dict):
        task["template"]["SERVICE_PASSWORD"] = secret
    for check in (True, False):
        result = cloud.run_ok(case.kind, check=check, **task)
        for password in (secret, PASSWORD, "s3cret-of-factory"):
            assert password not in str(result)
