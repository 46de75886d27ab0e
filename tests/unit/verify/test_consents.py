"""Consents and marks that outlive their occasion are reported."""

from __future__ import annotations

from typing import Any

import pytest

from b2ct.verify.checks import test_consents
from tests.support.verify.clients import HOST, Program, fake_program

__all__ = ["fake_program"]


def warnings(**variables: Any) -> list[str]:
    given: list[str] = []
    test_consents.test_no_consent_stands(variables, given.append)
    return given


def test_a_site_without_consents_gets_no_warning() -> None:
    assert warnings(b2ct_disk=None) == []
    assert warnings(b2ct_disk={"erase": "blank"}, san_erase={}, mariadb_restore_consent="no") == []


@pytest.mark.parametrize(
    ("variables", "named"),
    [
        ({"b2ct_disk": {"erase": "anything"}}, "erase: anything"),
        ({"b2ct_disk": {"erase": "b2ct"}}, "erase: b2ct"),
        ({"b2ct_disks": {"data": {"erase": "b2ct"}}}, "erase: b2ct for the disk data"),
        ({"san_erase": {"disk1": "ext4 1"}}, "erase: under san"),
        ({"cluster_sbd_erase": {"disk1": "ext4 1"}}, "erase: under cluster, sbd"),
        ({"drbd_erase": ["database ext4 1"]}, "drbd_erase"),
        ({"mariadb_restore_consent": True}, "mariadb_restore_consent"),
        ({"mariadb_restore_discard": "yes"}, "mariadb_restore_discard"),
    ],
)
def test_each_consent_is_named(variables: dict[str, Any], named: str) -> None:
    (warning,) = warnings(**variables)
    assert named in warning


def test_the_mark_of_an_unfinished_installation_is_reported(fake_program: Program) -> None:
    fake_program("vgs", "echo '  b2ct,b2ct-site-a,b2ct-keep-images'")
    test_consents.test_the_installation_has_ended(HOST)
    fake_program("vgs", "echo '  b2ct,b2ct-site-a' '  b2ct_data,b2ct-unfinished,b2ct-site-a'")
    with pytest.raises(AssertionError, match="vgchange --deltag b2ct-unfinished b2ct_data"):
        test_consents.test_the_installation_has_ended(HOST)


def test_a_kept_volume_outside_the_group_is_reported(fake_program: Program) -> None:
    given: list[str] = []
    fake_program("lvs", "exit 5")
    variables = {"base_keep_volumes": {"root": False, "images": True}}
    test_consents.test_kept_volumes_are_protected(HOST, variables, given.append)
    assert len(given) == 1 and "images" in given[0] and "root" not in given[0]


def test_a_volume_whose_formatting_was_interrupted_is_reported(fake_program: Program) -> None:
    given: list[str] = []
    fake_program("ls", "exit 2")
    test_consents.test_no_step_was_left_out(HOST, given.append)
    assert given == []
    fake_program("ls", "echo database")
    fake_program("grep", "exit 0")  # and no check-scrub says that the disk is clean
    test_consents.test_no_step_was_left_out(HOST, given.append)
    assert "database" in given[0] and "check-scrub" in given[1]


def test_a_volume_on_the_wrong_disk_or_without_its_options_is_reported(
    fake_program: Program,
) -> None:
    variables = {
        "b2ct_volumes": {"images": {"disk": "data"}},
        "base_mount_options": {"/srv": ["noatime", "nodev"]},
    }
    given: list[str] = []
    fake_program("lvs", "echo '  b2ct,images'")
    fake_program("findmnt", "exit 1")
    test_consents.test_volumes_are_as_described(HOST, variables, given.append)
    assert "images in the volume group b2ct_data" in given[0] and "no line for /srv" in given[1]
    fake_program("lvs", "echo '  b2ct_data,images'")
    fake_program("findmnt", "echo defaults,nodev")
    with pytest.raises(AssertionError, match="lacks noatime for /srv"):
        test_consents.test_volumes_are_as_described(HOST, variables, pytest.fail)
    fake_program("findmnt", "echo nodev,noatime")
    test_consents.test_volumes_are_as_described(HOST, variables, pytest.fail)
