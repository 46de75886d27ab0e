"""Tests that verify reports leftover erase consents and markers of unfinished steps."""

from __future__ import annotations

from typing import Any

import pytest

from b2ct.verify.checks import test_consents
from tests.support.verify.clients import HOST, Program, fake_program

__all__ = ["fake_program"]


def consent_warnings(**variables: Any) -> list[str]:
    """Run the check for leftover consents with these variables, and return its warnings."""
    warnings: list[str] = []
    test_consents.test_no_consent_stands(variables, warnings.append)
    return warnings


def test_a_site_without_consents_gets_no_warning() -> None:
    """A consent is a setting that allows destroying data. ``erase: blank`` and "no" do not."""
    assert consent_warnings(b2ct_disk=None) == []
    assert (
        consent_warnings(b2ct_disk={"erase": "blank"}, san_erase={}, mariadb_restore_consent="no")
        == []
    )


@pytest.mark.parametrize(
    ("variables", "expected"),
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
def test_each_consent_left_in_site_file_gets_a_warning(
    variables: dict[str, Any], expected: str
) -> None:
    """A consent is a setting that allows destroying data, and should be removed after use."""
    (warning,) = consent_warnings(**variables)
    assert expected in warning


def test_volume_group_tagged_as_unfinished_is_reported(fake_program: Program) -> None:
    fake_program("vgs", "echo '  b2ct,b2ct-site-a,b2ct-keep-images'")
    test_consents.test_the_installation_has_ended(HOST)
    fake_program("vgs", "echo '  b2ct,b2ct-site-a' '  b2ct_data,b2ct-unfinished,b2ct-site-a'")
    with pytest.raises(AssertionError, match="vgchange --deltag b2ct-unfinished b2ct_data"):
        test_consents.test_the_installation_has_ended(HOST)


def test_kept_volume_missing_from_volume_group_gets_a_warning(fake_program: Program) -> None:
    warnings: list[str] = []
    fake_program("lvs", "exit 5")
    variables = {"base_keep_volumes": {"root": False, "images": True}}
    test_consents.test_kept_volumes_are_protected(HOST, variables, warnings.append)
    assert len(warnings) == 1 and "images" in warnings[0] and "root" not in warnings[0]


def test_a_volume_whose_formatting_was_interrupted_is_reported(fake_program: Program) -> None:
    """The fake ``ls`` lists the markers of the DRBD volumes that are not formatted yet.

    The second warning is for an installation that ended before it removed its copies of password
    hashes.
    """
    warnings: list[str] = []
    fake_program("ls", "exit 2")
    test_consents.test_no_step_was_left_out(HOST, warnings.append)
    assert warnings == []
    fake_program("ls", "echo database")
    fake_program("grep", "exit 0")  # also, no check-scrub has confirmed that the disk is clean
    test_consents.test_no_step_was_left_out(HOST, warnings.append)
    assert "database" in warnings[0] and "check-scrub" in warnings[1]


def test_volume_on_wrong_disk_or_without_mount_options_is_reported(fake_program: Program) -> None:
    """A volume on the disk ``data`` belongs in the volume group b2ct_data.

    A wrong group or a missing fstab line is a warning, while a missing mount option fails the
    check.
    """
    variables = {
        "b2ct_volumes": {"images": {"disk": "data"}},
        "base_mount_options": {"/srv": ["noatime", "nodev"]},
    }
    warnings: list[str] = []
    fake_program("lvs", "echo '  b2ct,images'")
    fake_program("findmnt", "exit 1")
    test_consents.test_volumes_are_as_described(HOST, variables, warnings.append)
    assert (
        "images in the volume group b2ct_data" in warnings[0] and "no line for /srv" in warnings[1]
    )
    fake_program("lvs", "echo '  b2ct_data,images'")
    fake_program("findmnt", "echo defaults,nodev")
    with pytest.raises(AssertionError, match="lacks noatime for /srv"):
        test_consents.test_volumes_are_as_described(HOST, variables, pytest.fail)
    fake_program("findmnt", "echo nodev,noatime")
    test_consents.test_volumes_are_as_described(HOST, variables, pytest.fail)
