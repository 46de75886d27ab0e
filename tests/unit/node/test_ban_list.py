"""Bans from a list, against the double of oned and a server with TLS."""

from __future__ import annotations

import ssl
import threading
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trustme

from b2ct.node import client
from b2ct.node.bans import BanManager, Bans
from b2ct.node.programs.ban_list import BanList, download, parse
from b2ct.node.programs.guard.values import check_text
from tests.support.node.ban_lists import NOW, SUBJECT, UNRELATED_ENTRIES, BanListSite
from tests.support.opennebula.fixtures import make_oned

__all__ = ["make_oned"]  # for pytest

DAY = 86400


@pytest.fixture
def site(make_oned):
    with make_oned() as oned:
        yield BanListSite(oned)


def test_a_list_bans_and_a_newer_one_lifts(site):
    assert site.apply_ban_list(f"ADA\n{SUBJECT}\nunknown\n", NOW - 9) == []
    assert site.disabled == ["ada", "carl"]
    changes = len(site.oned.changes())
    site.apply_ban_list(f"ada\n{SUBJECT}\n", NOW - 9)
    assert len(site.oned.changes()) == changes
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
        (UNRELATED_ENTRIES, NOW - 21 * DAY),
        (UNRELATED_ENTRIES, NOW - 8 * DAY),
        ("other\nBad Gateway\n", NOW),
        ("<html>\nbob\n</html>", NOW),
        (BanList(frozenset(), 0, "cannot be fetched"), 0),
    ],
)
def test_an_empty_old_or_broken_list_lifts_nothing(site, text, date):
    site.apply_ban_list("ada\n", NOW - 20 * DAY)
    site("one.user.enable", site.users["ada"], True)  # as an administrator of her group can
    assert len(site.apply_ban_list(text, date)) == 1
    assert site.disabled == ["ada"]


def test_a_stale_copy_lifts_no_ban_that_a_newer_list_has(site):
    for text, age_s in (("ada", 300), ("ada", 100), (UNRELATED_ENTRIES, 200)):
        site.apply_ban_list(text, NOW - age_s)
    assert site.disabled == ["ada"]


def test_a_user_who_forges_the_mark_of_a_ban_is_banned(site):
    marks = f'B2CT_BANNED=x\nTOKEN_PASSWORD="{"0" * 32}-banned-x"'
    site("one.user.update", site.users["ada"], marks, 1)
    assert site.apply_ban_list("ada\n") == [] and site.disabled == ["ada"]


@pytest.mark.parametrize("rest", ["]>", " _^@"])
def test_lifting_a_ban_uncovers_no_value_that_the_filter_refuses(site, rest):
    forged = f"{'0' * 32}-banned-{rest}"
    check_text("the forged key", forged)
    site("one.user.update", site.users["ada"], f'TOKEN_PASSWORD="{forged}"', 1)
    site.apply_ban_list("ada\n", NOW - 9)
    assert site.apply_ban_list(UNRELATED_ENTRIES) == [] and site.disabled == []
    ada = site.node_client.info("one.user.info", site.users["ada"])
    check_text("the key", ada.findtext("TEMPLATE/TOKEN_PASSWORD"))


def test_no_list_bans_an_admin_and_the_other_lines_count(site):
    problems = site.apply_ban_list("oneadmin\nserveradmin\nboss\n? ?\nbob\n")
    assert site.disabled == ["bob"] and len(problems) == 4 and "line 4" in problems[0]


@pytest.mark.parametrize("why", ["by hand", "disabled before", "disabled since", "removed since"])
def test_a_list_gives_no_access_that_something_else_withholds(site, why):
    ada = site.users["ada"]
    if why == "disabled before":
        site("one.user.enable", ada, False)
    site.apply_ban_list("ada\n", NOW - 9)
    if why == "by hand":
        BanManager(site.node_client, client.OneError, print).close(
            site.node_client.info("one.user.info", ada), "x"
        )
    site.settings["users"] = {} if why == "removed since" else {"ada": why != "disabled since"}
    site.apply_ban_list(UNRELATED_ENTRIES)
    assert site.disabled == ["ada"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line", [SUBJECT, f'"{SUBJECT}"', "CN = Carl Gauss, O = Lab"])
def test_a_list_as_people_save_it(encoding, line):
    found = parse(f"# banned\r\n\r\n {line} # ticket 7\r\nada".encode(encoding), 1)
    assert {one for one in found.entries if "#" not in one} == {SUBJECT.lower(), "ada"}
    assert found.fault == ""


@pytest.mark.parametrize("line", ["/O=Lab #2/CN=C", '"/O=Lab #2/CN=C"', "CN=C,O=Lab #2"])
@pytest.mark.parametrize("comment", ["", " # ticket #7"])
def test_a_subject_may_have_the_sign_of_a_comment(line, comment):
    found = parse(f"{line}{comment}\n".encode(), 1)
    assert "/o=lab #2/cn=c" in found.entries and found.fault == ""


def test_only_a_whole_answer_of_a_trusted_server_counts(tmp_path, monkeypatch):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response({"/gone": 404, "/moved": 302}.get(self.path, 200))
            self.send_header("Location", f"http://127.0.0.1:{server.server_port}/")
            self.send_header("Content-Length", "9" if self.path == "/cut" else "4")
            self.send_header("Last-Modified", formatdate(NOW, usegmt=True))
            self.end_headers()
            self.wfile.write(b"ada\n")

    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        untrusted = download(url, "")
        authority.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        good, *bad = (download(url + path, "") for path in ("/", "/cut", "/gone", "/moved"))
        server.shutdown()
    assert good == BanList(frozenset({"ada"}), NOW, "") and "302" in bad[-1].fault
    assert all(one.fault and not one.entries for one in (untrusted, *bad))


@pytest.mark.parametrize("date", [0, NOW + 200])
def test_an_older_list_lifts_no_ban_of_one_without_a_date_or_ahead_of_the_clock(site, date):
    site.apply_ban_list("ada\n", NOW - 300)
    site.apply_ban_list("ada\n", date)
    site.apply_ban_list(UNRELATED_ENTRIES, date - 100 if date else NOW - 200)
    assert site.disabled == ["ada"]


def test_a_list_does_not_end_a_ban_by_hand_that_has_only_its_mark(site):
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
def test_a_subject_bans_in_each_form(site, line):
    site.settings["subjects"]["carl"] = "DC = org, O = Lab, CN = Niccolò King"
    site("one.user.chauth", site.users["bob"], "x509", "/DC=org/O=Lab/CN=Niccol\\xC3\\xB2\\20King")
    assert site.apply_ban_list(f"{line}\nada\n") == []
    assert site.disabled == ["ada", "bob", "carl"]


@pytest.mark.parametrize(
    "line", ["issuer=O = Lab, CN = CA", "subject=", "countryName = IT", "/Ada"]
)
def test_a_line_that_is_no_subject_is_reported(line):
    assert parse(f"ada\n{line}\n".encode(), 1).fault.endswith("in line 2")
