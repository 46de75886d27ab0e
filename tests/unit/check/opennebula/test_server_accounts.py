"""`b2ct check` on server accounts, which act on behalf of other users."""

from pathlib import Path

from tests.support.sites.cloud_sites import check_site, write_site

PORTAL_USER = "users: {portal: {auth_driver: server_cipher}}"
SERVER_ACCOUNT = "server_accounts: {portal: server_cipher}"


def test_server_cipher_user_not_in_server_accounts_gets_a_note(tmp_path: Path) -> None:
    problems, (note,) = check_site(write_site(tmp_path, PORTAL_USER))
    assert problems == []
    assert "server_cipher for portal; name the account in opennebula.server_accounts" in note
    assert check_site(write_site(tmp_path, PORTAL_USER, SERVER_ACCOUNT)) == ([], [])


def test_serveradmin_is_refused_as_a_server_account(tmp_path: Path) -> None:
    (problem,), _ = check_site(
        write_site(tmp_path, SERVER_ACCOUNT.replace("portal", "serveradmin"))
    )
    assert "is one of OpenNebula's own accounts" in problem


def test_server_account_together_with_group_admins_is_refused(tmp_path: Path) -> None:
    group_with_admin = ("users: {ada: {groups: [belle]}}", "groups: {belle: {admins: [ada]}}")
    assert check_site(write_site(tmp_path, *group_with_admin)) == ([], [])
    (problem,), _ = check_site(write_site(tmp_path, PORTAL_USER, SERVER_ACCOUNT, *group_with_admin))
    assert "lets the administrators of the group belle act as oneadmin" in problem
