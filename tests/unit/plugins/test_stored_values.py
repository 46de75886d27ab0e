"""Values that oned stores in another form than it gets them, or does not let anybody change."""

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

NAMED = [case for case in CASES if "name" in case.first]
every_kind = pytest.mark.parametrize("case", NAMED, ids=[case.kind for case in NAMED])
#: The simulation's names of kinds.
POOLS = {"network": "vn", "security_group": "secgroup", "backup_job": "backupjob"}


def with_attributes(case: ObjectCase, **attributes: Any) -> dict[str, Any]:
    return {**case.first, "template": attributes}


@every_kind
def test_trimmed_values_are_no_change(cloud: ModuleCloud, case: ObjectCase) -> None:
    create_prerequisites(cloud, case)
    many = [] if case.kind in ("image", "user", "backup_job") else [{"X": "1\n"}, {"X": " 2"}]
    task = with_attributes(case, TEXT="a\nb\n", ONE={"X": " y "}, MANY=many)
    assert not cloud.run_ok(case.kind, **task).get("warnings")
    assert cloud.attributes(POOLS.get(case.kind, case.kind), task["name"])["TEXT"] == "a\nb"
    assert not cloud.run_ok(case.kind, **task)["changed"]
    assert cloud.run_ok(case.kind, **with_attributes(case, TEXT="a b\n"))["changed"]


def test_before_7_4_values_keep_their_ends(make_oned: Callable[..., Oned], tmp_path: Path) -> None:
    with make_oned(version="7.2.0") as oned:
        cloud = ModuleCloud(oned, tmp_path / "one_auth")
        for changed in (True, False):
            assert cloud.run_ok("cluster", name="a", template={"X": "y\n"})["changed"] is changed
        assert cloud.attributes("cluster", "a")["X"] == "y\n"
        assert cloud.run_ok("cluster", name="a", template={"X": "y"})["changed"]


@every_kind
def test_encrypted_values_are_compared_in_clear_and_never_shown(
    cloud: ModuleCloud, case: ObjectCase, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(ENCRYPTED_ATTRIBUTES, POOLS.get(case.kind, case.kind), {"PIN", "DOOR/CODE"})
    create_prerequisites(cloud, case)
    old = with_attributes(case, PIN="old-pin", DOOR={"CODE": "old-code"})
    assert not cloud.run_ok(case.kind, **old).get("warnings")
    assert not cloud.run_ok(case.kind, **old)["changed"]
    answer = cloud.run_ok(case.kind, **with_attributes(case, PIN="new-pin", DOOR={"COLOUR": "red"}))
    assert answer["changed"]
    assert 'COLOUR="red"' in answer["diff"]["after"]
    assert not any(word in str(answer["diff"]) for word in ("old-pin", "new-pin", "old-code"))


@every_kind
def test_secret_attributes_are_in_no_answer_and_no_log(
    cloud: ModuleCloud, case: ObjectCase, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal: list[Any] = []
    monkeypatch.setattr(AnsibleModule, "log", lambda *words, **more: journal.append((words, more)))
    create_prerequisites(cloud, case)
    for word in ("first-hidden", "second-hidden"):
        task = with_attributes(case, A=word, B={"C": f"{word}\nline"})
        answer = cloud.run_ok(case.kind, **task, secret_attributes=["A", "C"])
        assert answer["changed"]
        assert "-hidden" not in f"{answer} {journal}"
    # oned logs the first 20 characters of each argument.
    logged = [str(part)[:20] for _, arguments, _ in cloud.oned.calls for part in arguments]
    assert not any("first" in text or "second" in text for text in logged)


@every_kind
def test_object_that_vanishes_between_list_and_info_is_gone(
    cloud: ModuleCloud, case: ObjectCase
) -> None:
    create_prerequisites(cloud, case)
    cloud.run_ok(case.kind, **case.first)
    info = f"one.{POOLS.get(case.kind, case.kind)}.info"
    cloud.oned.faults.append(Fault(info, "refuse", code=NO_EXISTS))
    assert not cloud.run_ok(case.kind, **case.removal_task)["changed"]
    cloud.oned.faults.append(Fault(info, "refuse", words="the database is away"))
    assert "the database is away" in cloud.run_failing(case.kind, **case.removal_task)


def test_blanks_of_a_certificates_subject_are_escaped(cloud: ModuleCloud) -> None:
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


def test_groups_of_a_directorys_user_are_left_to_its_driver(cloud: ModuleCloud) -> None:
    cloud.run_ok("group", name="physics")
    user = {"name": "ada", "auth_driver": "ldap"}
    assert not cloud.run_ok("user", **user, groups=["physics"]).get("warnings")
    answer = cloud.run_ok("user", **user, groups=["users"])
    assert not answer["changed"]
    assert "the driver ldap sets the groups of user 'ada'" in str(answer["warnings"])
    cloud.run_ok("user", name="ada", auth_driver="core", password="a-password", groups=["users"])
    assert cloud.find_object("user", "ada")["groups"] == [1]


def test_type_that_oned_keeps_is_refused(cloud: ModuleCloud) -> None:
    words = cloud.run_failing("datastore", name="system", type="image", ds_mad="fs")
    assert "is a SYSTEM_DS, and oned never changes its type" in words


def test_a_new_datastore_is_mounted_without_setuid_and_devices(cloud: ModuleCloud) -> None:
    nfs = {"NFS_AUTO_ENABLE": "YES", "NFS_AUTO_HOST": "filer", "NFS_AUTO_PATH": "/one"}
    task = {"name": "nfs", "ds_mad": "fs", "tm_mad": "qcow2"}
    made = cloud.run_ok("datastore", **task, template=nfs)
    assert "nosuid,nodev" in made["diff"]["after"]
    assert cloud.run_ok("datastore", **task, template=nfs | {"NFS_AUTO_OPTS": "hard"})["changed"]
    # oned would refuse the change as soon as it has images.
    assert not cloud.run_ok("datastore", **task, template=nfs)["changed"]
