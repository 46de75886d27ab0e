"""Tests of values that oned transforms when it stores them, or that it refuses to change."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from ansible.module_utils.basic import AnsibleModule

from tests.support.doubles.oned import Fault, Oned
from tests.support.doubles.oned.core import NO_EXISTS
from tests.support.doubles.oned.methods import ENCRYPTED_ATTRIBUTES
from tests.support.opennebula.cases import CASES, ObjectCase
from tests.support.opennebula.fixtures import ModuleCloud, cloud, make_oned
from tests.support.opennebula.object_kinds import create_prerequisites

__all__ = ["cloud", "make_oned"]  # for pytest

NAMED_CASES = [case for case in CASES if "name" in case.first]
for_every_kind = pytest.mark.parametrize(
    "case", NAMED_CASES, ids=[case.kind for case in NAMED_CASES]
)
#: The simulated oned's pool names, where they differ from the module's object kind.
POOL_NAMES = {"network": "vn", "security_group": "secgroup", "backup_job": "backupjob"}


def with_attributes(case: ObjectCase, **attributes: Any) -> dict[str, Any]:
    """Return the case's first module arguments, with ``attributes`` as the template."""
    return {**case.first, "template": attributes}


@for_every_kind
def test_whitespace_trimmed_by_oned_is_not_reported_as_change(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    create_prerequisites(cloud, case)
    repeated_vectors = (
        [] if case.kind in ("image", "user", "backup_job") else [{"X": "1\n"}, {"X": " 2"}]
    )
    task = with_attributes(case, TEXT="a\nb\n", ONE={"X": " y "}, MANY=repeated_vectors)
    assert not cloud.run_ok(case.kind, **task).get("warnings")
    assert cloud.attributes(POOL_NAMES.get(case.kind, case.kind), task["name"])["TEXT"] == "a\nb"
    assert not cloud.run_ok(case.kind, **task)["changed"]
    assert cloud.run_ok(case.kind, **with_attributes(case, TEXT="a b\n"))["changed"]


def test_trailing_whitespace_is_significant_before_7_4(
    make_oned: Callable[..., Oned], tmp_path: Path
) -> None:
    with make_oned(version="7.2.0") as oned:
        cloud = ModuleCloud(oned, tmp_path / "one_auth")
        for changed in (True, False):
            assert cloud.run_ok("cluster", name="a", template={"X": "y\n"})["changed"] is changed
        assert cloud.attributes("cluster", "a")["X"] == "y\n"
        assert cloud.run_ok("cluster", name="a", template={"X": "y"})["changed"]


@for_every_kind
def test_encrypted_values_are_compared_in_clear_and_never_shown(
    cloud: ModuleCloud, case: ObjectCase, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The simulated oned encrypts PIN and DOOR/CODE. The same values again are no change."""
    monkeypatch.setitem(
        ENCRYPTED_ATTRIBUTES, POOL_NAMES.get(case.kind, case.kind), {"PIN", "DOOR/CODE"}
    )
    create_prerequisites(cloud, case)
    old_task = with_attributes(case, PIN="old-pin", DOOR={"CODE": "old-code"})
    assert not cloud.run_ok(case.kind, **old_task).get("warnings")
    assert not cloud.run_ok(case.kind, **old_task)["changed"]
    result = cloud.run_ok(case.kind, **with_attributes(case, PIN="new-pin", DOOR={"COLOUR": "red"}))
    assert result["changed"]
    assert 'COLOUR="red"' in result["diff"]["after"]
    assert not any(secret in str(result["diff"]) for secret in ("old-pin", "new-pin", "old-code"))


@for_every_kind
def test_secret_attributes_appear_in_no_result_or_log(
    cloud: ModuleCloud, case: ObjectCase, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal: list[Any] = []
    monkeypatch.setattr(
        AnsibleModule, "log", lambda *words, **kwargs: journal.append((words, kwargs))
    )
    create_prerequisites(cloud, case)
    for secret in ("first-hidden", "second-hidden"):
        task = with_attributes(case, A=secret, B={"C": f"{secret}\nline"})
        result = cloud.run_ok(case.kind, **task, secret_attributes=["A", "C"])
        assert result["changed"]
        assert "-hidden" not in f"{result} {journal}"
    # oned logs the first 20 characters of each argument.
    logged = [str(argument)[:20] for _, arguments, _ in cloud.oned.calls for argument in arguments]
    assert not any("first" in text or "second" in text for text in logged)


@for_every_kind
def test_object_deleted_between_list_and_info_counts_as_absent(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    """Only oned's NO_EXISTS error means absent. Any other error of ``info`` fails the task."""
    create_prerequisites(cloud, case)
    cloud.run_ok(case.kind, **case.first)
    info_method = f"one.{POOL_NAMES.get(case.kind, case.kind)}.info"
    cloud.oned.faults.append(Fault(info_method, "refuse", code=NO_EXISTS))
    assert not cloud.run_ok(case.kind, **case.removal_task)["changed"]
    cloud.oned.faults.append(Fault(info_method, "refuse", words="the database is away"))
    assert "the database is away" in cloud.run_failing(case.kind, **case.removal_task)


def test_spaces_in_x509_subject_dn_are_escaped(cloud: ModuleCloud) -> None:
    """The password of an x509 user is the subject DN, so such a user cannot go without one."""
    user = {"name": "ada", "auth_driver": "x509"}
    for changed in (True, False):
        assert cloud.run_ok("user", **user, password="/O=A Lab/CN=Ada King")["changed"] is changed
    assert cloud.find_object("user", "ada")["password"] == r"/O=A\20Lab/CN=Ada\20King"
    assert not cloud.run_ok("user", **user, password=r"/O=A\20Lab/CN=Ada\20King")["changed"]
    cloud.run_ok("user", name="ada", password="/CN=Ada Byron")
    assert cloud.find_object("user", "ada")["password"] == r"/CN=Ada\20Byron"
    cloud.run_ok("user", name="bob", password="a-password")
    cloud.run_ok("user", name="bob", auth_driver="x509", password="/CN=Bob B")
    assert cloud.find_object("user", "bob")["password"] == r"/CN=Bob\20B"
    assert "subject of the certificate" in cloud.run_failing("user", name="eve", auth_driver="x509")


def test_groups_of_existing_ldap_user_are_left_to_the_ldap_driver(cloud: ModuleCloud) -> None:
    """``groups`` applies when ada is created, and again once she has the core driver."""
    cloud.run_ok("group", name="physics")
    user = {"name": "ada", "auth_driver": "ldap"}
    assert not cloud.run_ok("user", **user, groups=["physics"]).get("warnings")
    result = cloud.run_ok("user", **user, groups=["users"])
    assert not result["changed"]
    assert "the driver ldap sets the groups of user 'ada'" in str(result["warnings"])
    cloud.run_ok("user", name="ada", auth_driver="core", password="a-password", groups=["users"])
    assert cloud.find_object("user", "ada")["groups"] == [1]


def test_changing_datastore_type_is_refused(cloud: ModuleCloud) -> None:
    message = cloud.run_failing("datastore", name="system", type="image", ds_mad="fs")
    assert "is a SYSTEM_DS, and oned never changes its type" in message


def test_only_new_nfs_datastore_defaults_to_nosuid_nodev(cloud: ModuleCloud) -> None:
    nfs = {"NFS_AUTO_ENABLE": "YES", "NFS_AUTO_HOST": "filer", "NFS_AUTO_PATH": "/one"}
    task = {"name": "nfs", "ds_mad": "fs", "tm_mad": "qcow2"}
    created = cloud.run_ok("datastore", **task, template=nfs)
    assert "nosuid,nodev" in created["diff"]["after"]
    assert cloud.run_ok("datastore", **task, template=nfs | {"NFS_AUTO_OPTS": "hard"})["changed"]
    # The options stay as they are: oned would refuse a change once the datastore has images.
    assert not cloud.run_ok("datastore", **task, template=nfs)["changed"]
