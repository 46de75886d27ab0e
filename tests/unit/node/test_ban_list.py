"""Banning users from a downloaded ban list, against the oned mock and an HTTPS server."""

from __future__ import annotations

import ssl
import threading
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trustme

from b2ct.shared.node import client
from b2ct.shared.node.bans import BanManager, Bans
from b2ct.shared.node.programs.ban_list import BanList, download, parse
from b2ct.shared.node.programs.guard.values import check_text
from tests.support.node.ban_lists import NOW, SUBJECT, UNRELATED_ENTRIES, BanListSite
from tests.support.opennebula.fixtures import make_oned

__all__ = ["make_oned"]  # for pytest

DAY_S = 86400


@pytest.fixture
def site(make_oned):
    with make_oned() as oned:
        yield BanListSite(oned)


def test_list_bans_its_users_and_newer_list_unbans_omitted_ones(site):
    """``SUBJECT`` is carl's subject DN. Applying the same bans again changes nothing.

    The second argument is the list's date, by default ``NOW``.
    """
    assert site.apply_ban_list(f"ADA\n{SUBJECT}\nunknown\n", NOW - 9) == []
    assert site.disabled == ["ada", "carl"]
    change_count = len(site.oned.changes())
    site.apply_ban_list(f"ada\n{SUBJECT}\n", NOW - 9)
    assert len(site.oned.changes()) == change_count
    assert site.apply_ban_list("ada\n") == []
    (ban,) = Bans.read(site.node_client.info).all
    assert site.disabled == ["ada"] and ban.findtext("TEMPLATE/FORMAT") == "1"


@pytest.mark.parametrize(
    ("text", "date"),
    [
        ("", NOW),
        ("# nobody\n", NOW),
        ("Forbidden\n", NOW),
        (f"{UNRELATED_ENTRIES}ad", NOW),
        (UNRELATED_ENTRIES, 0),
        (UNRELATED_ENTRIES, NOW - 21 * DAY_S),
        (UNRELATED_ENTRIES, NOW - 8 * DAY_S),
        ("other\nBad Gateway\n", NOW),
        ("<html>\nbob\n</html>", NOW),
        (BanList(frozenset(), 0, "cannot be fetched"), 0),
    ],
)
def test_empty_old_or_broken_list_lifts_no_ban(site, text, date):
    """Each list omits ada, but cannot be trusted, so she is disabled again.

    The lists are empty, an error page, cut off, undated (0), older than the ban, older than the
    limit of 7 days, or unavailable.
    """
    site.apply_ban_list("ada\n", NOW - 20 * DAY_S)
    site("one.user.enable", site.users["ada"], True)  # an administrator of ada's group can do this
    assert len(site.apply_ban_list(text, date)) == 1
    assert site.disabled == ["ada"]


def test_a_stale_copy_lifts_no_ban_that_a_newer_list_has(site):
    """The last list omits ada. It is newer than her ban, but older than the second list."""
    for text, age_s in (("ada", 300), ("ada", 100), (UNRELATED_ENTRIES, 200)):
        site.apply_ban_list(text, NOW - age_s)
    assert site.disabled == ["ada"]


def test_user_who_forges_the_ban_marker_is_still_disabled(site):
    forged_attributes = f'B2CT_BANNED=x\nTOKEN_PASSWORD="{"0" * 32}-banned-x"'
    site("one.user.update", site.users["ada"], forged_attributes, 1)
    assert site.apply_ban_list("ada\n") == [] and site.disabled == ["ada"]


@pytest.mark.parametrize("suffix", ["]>", " _^@"])
def test_unban_never_restores_a_token_password_that_the_guard_refuses(site, suffix):
    """The user forges a ban prefix; removing it must not leave a value that the guard forbids."""
    forged = f"{'0' * 32}-banned-{suffix}"
    check_text("the forged key", forged)
    site("one.user.update", site.users["ada"], f'TOKEN_PASSWORD="{forged}"', 1)
    site.apply_ban_list("ada\n", NOW - 9)
    assert site.apply_ban_list(UNRELATED_ENTRIES) == [] and site.disabled == []
    ada = site.node_client.info("one.user.info", site.users["ada"])
    check_text("the key", ada.findtext("TEMPLATE/TOKEN_PASSWORD"))


def test_admins_and_invalid_lines_are_reported_and_other_lines_apply(site):
    """The four problems are three admins (boss is one too) and the line ``? ?``."""
    problems = site.apply_ban_list("oneadmin\nserveradmin\nboss\n? ?\nbob\n")
    assert site.disabled == ["bob"] and len(problems) == 4 and "line 4" in problems[0]


@pytest.mark.parametrize(
    "reason", ["by hand", "disabled before", "disabled since", "removed since"]
)
def test_unban_does_not_enable_a_user_disabled_for_another_reason(site, reason):
    """ada leaves the ban list, but has another reason to stay disabled.

    She was also banned by hand, was disabled before the ban, or has since been disabled in site.yml
    or removed from it. ``settings["users"]`` says which users site.yml enables.
    """
    ada = site.users["ada"]
    if reason == "disabled before":
        site("one.user.enable", ada, False)
    site.apply_ban_list("ada\n", NOW - 9)
    if reason == "by hand":
        BanManager(site.node_client, client.OneError, print).close(
            site.node_client.info("one.user.info", ada), "x"
        )
    site.settings["users"] = (
        {} if reason == "removed since" else {"ada": reason != "disabled since"}
    )
    site.apply_ban_list(UNRELATED_ENTRIES)
    assert site.disabled == ["ada"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line", [SUBJECT, f'"{SUBJECT}"', "CN = Carl Gauss, O = Lab"])
def test_parse_accepts_common_encodings_crlf_quotes_and_comments(encoding, line):
    """A ``#`` may be part of a DN, so the parser also keeps that reading, ignored here."""
    ban_list = parse(f"# banned\r\n\r\n {line} # ticket 7\r\nada".encode(encoding), 1)
    assert {entry for entry in ban_list.entries if "#" not in entry} == {SUBJECT.lower(), "ada"}
    assert ban_list.fault == ""


@pytest.mark.parametrize("line", ["/O=Lab #2/CN=C", '"/O=Lab #2/CN=C"', "CN=C,O=Lab #2"])
@pytest.mark.parametrize("comment", ["", " # ticket #7"])
def test_subject_dn_may_contain_a_hash_sign(line, comment):
    ban_list = parse(f"{line}{comment}\n".encode(), 1)
    assert "/o=lab #2/cn=c" in ban_list.entries and ban_list.fault == ""


def test_download_accepts_only_a_complete_response_from_a_trusted_server(tmp_path, monkeypatch):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response({"/gone": 404, "/moved": 302}.get(self.path, 200))
            self.send_header("Location", f"http://127.0.0.1:{server.server_port}/")
            self.send_header("Content-Length", "9" if self.path == "/cut" else "4")
            self.send_header("Last-Modified", formatdate(NOW, usegmt=True))
            self.end_headers()
            self.wfile.write(b"ada\n")

    ca = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1").configure_cert(context)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        untrusted = download(url, "")
        ca.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        good, *bad = (download(url + path, "") for path in ("/", "/cut", "/gone", "/moved"))
        server.shutdown()
    assert good == BanList(frozenset({"ada"}), NOW, "") and "302" in bad[-1].fault
    assert all(result.fault and not result.entries for result in (untrusted, *bad))


@pytest.mark.parametrize("date", [0, NOW + 200])
def test_older_list_lifts_no_ban_from_an_undated_or_future_dated_list(site, date):
    """The second list that names ada has no date (0), or a date in the future.

    The third omits her. It is newer than the first, but not known to be newer than the second.
    """
    site.apply_ban_list("ada\n", NOW - 300)
    site.apply_ban_list("ada\n", date)
    site.apply_ban_list(UNRELATED_ENTRIES, date - 100 if date else NOW - 200)
    assert site.disabled == ["ada"]


def test_list_does_not_lift_a_manual_ban_that_is_only_marked_so_far(site):
    """An unfinished manual ban has only written its note into ada's user template.

    She then enters and leaves the ban list, and must stay disabled.
    """
    ada = site.node_client.info("one.user.info", site.users["ada"])
    BanManager(site.node_client, client.OneError, print).mark(ada, "by hand")
    site.apply_ban_list("ada\n", NOW - 9)
    site.apply_ban_list(UNRELATED_ENTRIES)
    assert site.disabled == ["ada"]


@pytest.mark.parametrize(
    "line",
    [
        "subject=/DC=org/O=Lab/CN=Niccol\\xC3\\xB2 King",
        "subject=CN=Niccol\\C3\\B2 King,O=Lab,DC=org",
        "        Subject: DC = org, O = Lab, CN = Niccol\\C3\\B2 King",
        "subject=\n    domainComponent = org\n    O = Lab\n    commonName = Niccol\\F2 King",
        "DC = org, O = Lab, CN = #1E18" + "Niccolò King".encode("utf-16-be").hex(),
        "/CN=Niccolò King/O=Lab/DC=org",
        "/DC=org/O=Lab/CN=Niccolo\u0300\u00a0King\u200b",
    ],
)
def test_subject_dn_bans_its_users_in_every_openssl_notation(site, line):
    """carl has the DN in the settings, and bob has it as the password of his x509 account."""
    site.settings["subjects"]["carl"] = "DC = org, O = Lab, CN = Niccolò King"
    site("one.user.chauth", site.users["bob"], "x509", "/DC=org/O=Lab/CN=Niccol\\xC3\\xB2\\20King")
    assert site.apply_ban_list(f"{line}\nada\n") == []
    assert site.disabled == ["ada", "bob", "carl"]


@pytest.mark.parametrize(
    "line", ["issuer=O = Lab, CN = CA", "subject=", "countryName = IT", "/Ada"]
)
def test_malformed_subject_dn_is_reported_with_its_line_number(line):
    assert parse(f"ada\n{line}\n".encode(), 1).fault.endswith("in line 2")
