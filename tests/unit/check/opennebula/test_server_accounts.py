"""What `b2ct check` says about accounts that act for other users."""

from pathlib import Path

from tests.support.sites.cloud_sites import check_site, write_site

PORTAL = "users: {portal: {auth_driver: server_cipher}}"
NAMED = "server_accounts: {portal: server_cipher}"


def test_an_account_whose_driver_is_off_is_noted(tmp_path: Path) -> None:
    problems, (note,) = check_site(write_site(tmp_path, PORTAL))
    assert problems == []
    assert "server_cipher for portal; name the account in opennebula.server_accounts" in note
    assert check_site(write_site(tmp_path, PORTAL, NAMED)) == ([], [])


def test_serveradmin_cannot_be_taken_from_behind_the_guard(tmp_path: Path) -> None:
    (problem,), _ = check_site(write_site(tmp_path, NAMED.replace("portal", "serveradmin")))
    assert "is one of OpenNebula's own accounts" in problem


def test_a_portal_beside_a_group_s_administrator_is_noted(tmp_path: Path) -> None:
    led = ("users: {ada: {groups: [belle]}}", "groups: {belle: {admins: [ada]}}")
    assert check_site(write_site(tmp_path, *led)) == ([], [])
    _, (note,) = check_site(write_site(tmp_path, PORTAL, NAMED, *led))
    assert "lets the administrators of the group belle act as oneadmin" in note
