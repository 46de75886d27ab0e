"""The driver for certificates and its revocation lists, with the real OpenSSL."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from b2ct.node.packing import script
from b2ct.node.programs.x509.revocations import RevocationList
from b2ct.node.programs.x509.tool import RefusedError
from tests.support.ansible import role_settings
from tests.support.pki import CertificateHolder, root_ca
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

#: How the answers begin that go on for ever, byte by byte.
ENDLESS = {
    "/header": b"HTTP/1.0 200 OK\r\nX-Slow: ",
    "/body": b"HTTP/1.0 200 OK\r\n\r\n",
    "/to-body": b"HTTP/1.0 302 Found\r\nLocation: /body\r\n\r\n",
    "/to-list": b"HTTP/1.0 302 Found\r\nLocation: /list\r\n\r\n",
    "/colours": b"HTTP/1.0 500 \x1b[2J\x9b\r\n\r\n",
}
UNKNOWN = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.3.6.1.4.1.32473.1"), b"\x05\x00")
POINT = [x509.UniformResourceIdentifier("http://ca.example.org/1.crl")]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.asked = self.path
        if self.path in ENDLESS:
            with contextlib.suppress(OSError):
                self.wfile.write(ENDLESS[self.path])
                while True:
                    self.wfile.write(b"x")
                    time.sleep(0.05)
            return
        self.send_response(200 if self.server.published else 503)
        self.end_headers()
        self.wfile.write(self.server.published)

    def log_message(self, *_):
        pass


class Front:
    def __init__(self, folder, server):
        self.folder = folder
        self.server = server
        self.program = script("x509")
        self.url = f"http://127.0.0.1:{server.server_port}"
        self.lab = {"certificate": root_ca().pem, "revocation_list": self.url, "max_age_days": 30}
        self.settings = role_settings.settings(
            "identity/x509",
            identity_authorities={"lab": self.lab},
            identity_subjects={"ada": "/O=Lab/CN=Ada King", "zoe": "/O=Lab/CN=Zoë"},
        )
        self.settings["lists"] = str(folder)
        self.lab = self.settings["authorities"]["lab"]

    def run(self, action, given=""):
        """Return why the program has failed; empty if it has not."""
        file = self.folder / "x509.json"
        file.write_text(json.dumps(self.settings))
        argv = [sys.executable, "-ISc", self.program, "--settings", file]
        done = subprocess.run(
            [*argv, action],
            input=given,
            capture_output=True,
            text=True,
            check=False,
            timeout=LONG_TIMEOUT_S,
        )
        assert "Traceback" not in done.stderr
        assert done.returncode == bool(done.stderr)
        self.printed = done.stdout
        return done.stderr

    def fetch(self, published):
        self.server.published = published
        return self.run("fetch")

    def login(self, secret, user="ada"):
        fields = f"<USERNAME>{user}</USERNAME><PASSWORD>unused</PASSWORD><SECRET>{secret}</SECRET>"
        return self.run("login", f"<AUTHN>{fields}</AUTHN>")


@pytest.fixture
def front(tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield Front(tmp_path, server)
        server.shutdown()


@pytest.fixture
def ada():
    return CertificateHolder("Ada King", root_ca())


def test_a_certificate_works_until_it_is_revoked(front, ada):
    assert "no revocation list was fetched" in front.login(ada.login("ada"))
    assert not front.fetch(root_ca().make_crl())
    assert not front.login(ada.login("ada"))
    assert not front.fetch(root_ca().make_crl(ada, encoding=Encoding.PEM))
    assert "stored" in front.printed
    assert "certificate revoked" in front.login(ada.login("ada"))
    assert not front.login(CertificateHolder("Zoë", root_ca()).login("zoe"), "zoe")
    assert (front.run("fetch"), front.printed) == ("", "")


@pytest.mark.slow
def test_a_bad_download_does_not_replace_the_list(front, ada, monkeypatch):
    lab = root_ca()
    foreign = root_ca("foreign")
    (front.folder / "system.pem").write_text(foreign.pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(front.folder / "system.pem"))
    of_the_same_second = lab.make_crl()
    front.fetch(lab.make_crl(ada))
    for published, problem in [
        (b"", "cannot fetch"),
        (b"<html>Log in</html>", "is not a revocation list"),
        (lab.make_crl()[:-9], "is not a revocation list"),
        (foreign.make_crl(), "not signed by this CA"),
        (of_the_same_second, "an older list"),
        (lab.make_crl(issued_days=-2), "an older list"),
        (lab.make_crl(issued_days=2), "check the clocks"),
        (lab.make_crl(expiry_days=-0.5), "too old"),
    ]:
        assert problem in front.fetch(published)
    assert "certificate revoked" in front.login(ada.login("ada"))


@pytest.mark.slow
def test_an_old_list_ends_the_logins_after_a_warning(front, ada):
    front.fetch(root_ca().make_crl(issued_days=-9))
    assert (front.run("check"), front.printed) == ("", "")
    front.lab["max_age_days"] = 10
    assert not front.run("check")
    assert "logins end at" in front.printed
    front.lab["max_age_days"] = 8
    assert "too old" in front.run("check")
    assert "too old" in front.login(ada.login("ada"))
    (stored,) = front.folder.glob("*.crl")
    stored.write_bytes(root_ca().make_crl(expiry_days=-0.5, encoding=Encoding.PEM))
    assert "too old" in front.login(ada.login("ada"))
    stored.write_text("damaged")
    assert "not signed" in front.login(ada.login("ada"))
    assert not front.fetch(root_ca().make_crl())


def test_wrong_logins_are_refused(front, ada):
    front.fetch(root_ca().make_crl())
    for_servers = x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.SERVER_AUTH])
    proxy = CertificateHolder("proxy", ada, key="foreign")
    for secret, problem in [
        ("a password", "neither a login"),
        ("YWJjZDpi", "cannot be read"),
        (ada.login("ada", days=-1), "has expired"),
        (ada.login("zoe"), "another user"),
        (proxy.login("ada", proxy, ada), "proxies and chains"),
        (proxy.login("ada", ada), "not signed with the certificate's"),
        (CertificateHolder("Ada Kingsley", root_ca()).login("ada"), "is not the subject"),
        (CertificateHolder("Ada King", root_ca("foreign")).login("ada"), "certificate is refused"),
        (CertificateHolder("Ada King").login("ada"), "certificate is refused"),
        (CertificateHolder("Ada King", root_ca(), days=-1).login("ada"), "certificate has expired"),
        (CertificateHolder("Ada King", root_ca(), for_servers).login("ada"), "purpose"),
    ]:
        assert problem in front.login(secret)
    assert "is not the subject" in front.login(ada.login("bob"), "bob")


@pytest.mark.parametrize(
    ("subject", "is_hers"),
    [
        ("subject=O = Lab, CN = Zo\\C3\\AB", True),
        ("CN=Zoë,O=Lab", True),
        ("/CN=Zoë/O=Lab", False),
        ("/O=Lab/CN=zoë", False),
    ],
)
def test_the_subject_may_have_any_form_of_openssl(front, subject, is_hers):
    front.fetch(root_ca().make_crl())
    front.settings["subjects"]["zoe"] = subject
    refusal = front.login(CertificateHolder("Zoë", root_ca()).login("zoe"), "zoe")
    assert refusal == ("" if is_hers else "/O=Lab/CN=Zoë is not the subject of this user\n")


def test_one_value_does_not_pass_for_two_attributes(front):
    front.fetch(root_ca().make_crl())
    front.settings["subjects"]["ada"] = "/O=Lab/CN=Ada/UID=7"
    assert "is not the subject" in front.login(
        CertificateHolder("Ada/UID=7", root_ca()).login("ada")
    )


def test_an_intermediate_authority_works_beside_a_broken_one(front, ada):
    second = CertificateHolder("Second", root_ca(), key="foreign", ca=True)
    front.settings["authorities"]["second"] = front.lab | {"certificate": second.pem}
    lost = CertificateHolder("Ada King", second)
    assert front.fetch(second.make_crl(lost)).startswith("lab: ")
    assert not front.login(CertificateHolder("Ada King", second).login("ada"))
    assert "certificate revoked" in front.login(lost.login("ada"))
    assert front.login(ada.login("ada"))


def test_lists_come_through_the_proxy_of_the_site(front):
    front.settings["proxy"] = front.url
    front.lab["revocation_list"] += "/lab.crl"
    assert not front.fetch(root_ca().make_crl())
    assert front.server.asked == f"{front.url}/lab.crl"
    front.settings["direct"] = ["127.0.0.1"]
    assert not front.run("fetch")
    assert front.server.asked == "/lab.crl"


def scope(name=None, users=False, authorities=False, reasons=None, indirect=False, other=False):
    point = x509.IssuingDistributionPoint(name, None, users, authorities, reasons, indirect, other)
    return {"marks": [(point, True)]}


PARTIAL = {
    "delta": {"marks": [(x509.DeltaCRLIndicator(1), True)]},
    "uncritical delta": {"marks": [(x509.DeltaCRLIndicator(1), False)]},
    "reasons": scope(reasons=frozenset([x509.ReasonFlags.superseded])),
    "authorities": scope(POINT, authorities=True),
    "attributes": scope(other=True),
    "indirect": scope(indirect=True),
    "critical": {"marks": [(UNKNOWN, True)]},
    "critical entry": {"of_entry": [(UNKNOWN, True)]},
    "foreign entry": {"of_entry": [(x509.CertificateIssuer(POINT), False)]},
}


@pytest.mark.parametrize("kind", PARTIAL)
def test_only_a_whole_list_counts(tmp_path, ada, kind):
    (tmp_path / "lab.pem").write_text(root_ca().pem)
    partial = root_ca().make_crl(ada, encoding=Encoding.PEM, **PARTIAL[kind])
    with pytest.raises(RefusedError, match="publish the whole list"):
        RevocationList(partial, tmp_path / "lab.pem", 0)


@pytest.mark.slow
def test_a_delta_list_is_neither_stored_nor_used(front, ada):
    zoe = CertificateHolder("Zoë", root_ca())
    lab = root_ca()
    whole = lab.make_crl(ada)
    partial = lab.make_crl(issued_days=-0.5, encoding=Encoding.PEM, **PARTIAL["delta"])
    front.fetch(whole)
    assert "publish the whole list" in front.fetch(partial)
    assert "certificate revoked" in front.login(ada.login("ada"))
    # An earlier release has stored it.
    next(front.folder.glob("*.crl")).write_bytes(partial)
    assert "publish the whole list" in front.login(ada.login("ada"))
    assert not front.fetch(whole)
    assert not front.login(zoe.login("zoe"), "zoe")


@pytest.mark.slow
def test_a_list_may_name_its_address_but_not_narrow_the_stored_one(front):
    lab = root_ca()
    points = [x509.DistributionPoint(POINT, None, None, None)]
    ada = CertificateHolder("Ada King", lab, x509.CRLDistributionPoints(points))
    assert not front.fetch(lab.make_crl(**scope(POINT, users=True)))
    assert not front.fetch(lab.make_crl(**scope(POINT), of_entry=[(UNKNOWN, False)]))
    assert not front.login(ada.login("ada"))
    second = [x509.UniformResourceIdentifier("http://ca.example.org/2.crl")]
    assert "other certificates" in front.fetch(lab.make_crl(**scope(second)))
    assert not front.fetch(lab.make_crl(ada, marks=[(UNKNOWN, False)]))
    assert "other certificates" in front.fetch(lab.make_crl(**scope(POINT)))
    assert "certificate revoked" in front.login(ada.login("ada"))


@pytest.mark.slow
def test_neither_number_nor_date_goes_back(front, ada):
    lab = root_ca()
    front.fetch(lab.make_crl(crl_number=50))
    assert not front.fetch(lab.make_crl(ada, crl_number=50))
    for made, number in [(-0.5, 49), (-2, 51), (-1, 50)]:
        assert "an older list" in front.fetch(lab.make_crl(issued_days=made, crl_number=number))
    assert "certificate revoked" in front.login(ada.login("ada"))
    # An authority that counts anew is believed when the stored list has ended.
    front.lab["max_age_days"] = 0.75
    assert not front.fetch(lab.make_crl(ada, issued_days=-0.5, crl_number=1))


def test_slow_servers_hold_up_neither_the_run_nor_another_authority(front, ada):
    assert "ANSWER_S = 30" in front.program
    front.program = front.program.replace("ANSWER_S = 30", "ANSWER_S = 2")
    front.settings["authorities"] = {
        path[1:]: front.lab | {"revocation_list": front.url + path} for path in ENDLESS
    }
    problems = dict(it.split(": ", 1) for it in front.fetch(root_ca().make_crl()).splitlines())
    assert problems.pop("colours").isprintable()
    assert list(problems) == ["header", "body", "to-body"]
    assert all("no whole answer within" in problem for problem in problems.values())
    assert not front.login(ada.login("ada"))
