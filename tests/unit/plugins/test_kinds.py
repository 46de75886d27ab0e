"""Every kind of object: made, left alone, changed, removed; in check mode, refused, cut off."""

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


def state_of(cloud: ModuleCloud) -> dict[str, Any]:
    return copy.deepcopy(cloud.oned.world.data["objects"])


def test_made_once_and_left_alone_later(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    made = cloud.run_ok(case.kind, **case.first)
    assert made["changed"]
    assert case.create_method in cloud.oned.changes()
    assert made["diff"]["before"] != made["diff"]["after"] or case.kind == "cluster"
    cloud.oned.calls.clear()
    again = cloud.run_ok(case.kind, **case.first)
    assert not again["changed"]
    assert again["changes"] == []
    assert again["diff"]["before"] == again["diff"]["after"] == ""
    assert cloud.oned.changes() == []
    assert again["id"] == made["id"]
    assert not again.get("warnings")


def test_changed_and_then_left_alone(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    cloud.run_ok(case.kind, **case.first)
    cloud.oned.calls.clear()
    later = {**case.first, **case.update_options}
    changed = cloud.run_ok(case.kind, **later)
    assert changed["changed"]
    assert "; ".join(changed["changes"]).startswith(case.expected_change)
    assert changed["diff"]["before"] != changed["diff"]["after"]
    if case.kind not in ("acl", "quota"):
        assert case.create_method not in cloud.oned.changes(), "it was made again"
    cloud.oned.calls.clear()
    assert not cloud.run_ok(case.kind, **later)["changed"]
    assert cloud.oned.changes() == []


def test_removed_once(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    assert not cloud.run_ok(case.kind, **case.removal_task)["changed"]
    before = state_of(cloud)
    cloud.run_ok(case.kind, **case.first)
    assert state_of(cloud) != before
    assert cloud.run_ok(case.kind, **case.removal_task)["changed"]
    assert state_of(cloud) == before
    assert not cloud.run_ok(case.kind, **case.removal_task)["changed"]


def test_check_mode_tells_and_changes_nothing(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    before = state_of(cloud)
    told = cloud.run_ok(case.kind, check=True, **case.first)
    assert told["changed"] and told["changes"]
    assert state_of(cloud) == before
    assert not cloud.run_ok(case.kind, check=True, **case.removal_task)["changed"]
    cloud.run_ok(case.kind, **case.first)
    before = state_of(cloud)
    cloud.oned.calls.clear()
    assert not cloud.run_ok(case.kind, check=True, **case.first)["changed"]
    told = cloud.run_ok(case.kind, check=True, **{**case.first, **case.update_options})
    assert told["changed"]
    assert "; ".join(told["changes"]).startswith(case.expected_change)
    assert cloud.run_ok(case.kind, check=True, **case.removal_task)["changed"]
    assert state_of(cloud) == before
    assert cloud.oned.changes() == []


def test_check_mode_before_anything_that_it_needs(cloud: ModuleCloud, case: ObjectCase) -> None:
    """As in the first check of a whole site: nothing that earlier tasks would make is there."""
    before = state_of(cloud)
    told = cloud.run_ok(case.kind, check=True, **case.first)
    assert told["changed"]
    assert state_of(cloud) == before


def test_refusal_is_told_in_oneds_words(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    before = state_of(cloud)
    cloud.oned.faults.append(Fault(case.create_method, "refuse", words="the moon is not full"))
    words = cloud.run_failing(case.kind, **case.first)
    assert f"oned refuses {case.create_method}: the moon is not full" in words
    assert "oned.log" in words
    assert state_of(cloud) == before
    cloud.run_ok(case.kind, **case.first)


@pytest.mark.parametrize("when", ["drop-before", "drop-after"])
def test_connection_lost_half_way(cloud: ModuleCloud, case: ObjectCase, when: str) -> None:
    create_prerequisites(cloud, case)
    cloud.oned.faults.append(Fault(case.create_method, when))
    words = cloud.run_failing(case.kind, **case.first)
    assert f"broke during {case.create_method}" in words
    assert "may have made this change or not" in words
    assert "run it again" in words
    attempts = [method for method, _, _ in cloud.oned.calls if method == case.create_method]
    assert len(attempts) == (1 if when == "drop-after" else 0), "a change was sent twice"
    cloud.run_ok(case.kind, **case.first)
    assert not cloud.run_ok(case.kind, **case.first)["changed"]
    if "name" in case.first:
        names = [one["name"] for pool in state_of(cloud).values() for one in pool.values()]
        assert names.count(case.first["name"]) == 1


def test_wrong_login(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    before = state_of(cloud)
    cloud.auth_file.write_text("oneadmin:not-the-password\n")
    answer = cloud.run(case.kind, **case.first)
    assert answer["failed"]
    assert f"does not accept the login in {cloud.auth_file}" in answer["msg"]
    assert "oneuser passwd" in answer["msg"]
    assert "not-the-password" not in str(answer)
    assert state_of(cloud) == before


def test_no_secret_is_shown(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    task = copy.deepcopy(case.first)
    secret = "hunter2-of-the-case"
    if isinstance(task.get("template"), dict):
        task["template"]["SERVICE_PASSWORD"] = secret
    for check in (True, False):
        answer = cloud.run_ok(case.kind, check=check, **task)
        for word in (secret, PASSWORD, "s3cret-of-factory"):
            assert word not in str(answer)
