"""The X.509 authentication driver and its CRL handling, tested with the real OpenSSL."""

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

from b2ct.shared.node.packing import script
from b2ct.shared.node.programs.x509.revocations import RevocationList
from b2ct.shared.node.programs.x509.tool import RefusedError
from tests.support.ansible import role_settings
from tests.support.pki import CertificateHolder, root_ca
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

#: The start of each response that then continues forever, byte by byte.
ENDLESS_RESPONSES = {
    "/header": b"HTTP/1.0 200 OK\r\nX-Slow: ",
    "/body": b"HTTP/1.0 200 OK\r\n\r\n",
    "/to-body": b"HTTP/1.0 302 Found\r\nLocation: /body\r\n\r\n",
    "/to-list": b"HTTP/1.0 302 Found\r\nLocation: /list\r\n\r\n",
    "/colours": b"HTTP/1.0 500 \x1b[2J\x9b\r\n\r\n",
}
UNKNOWN_EXTENSION = x509.UnrecognizedExtension(
    x509.ObjectIdentifier("1.3.6.1.4.1.32473.1"), b"\x05\x00"
)
DISTRIBUTION_POINT = [x509.UniformResourceIdentifier("http://ca.example.org/1.crl")]


class CrlHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        """Serve the published CRL (503 if there is none), or an endless response."""
        self.server.asked = self.path
        if self.path in ENDLESS_RESPONSES:
            with contextlib.suppress(OSError):
                self.wfile.write(ENDLESS_RESPONSES[self.path])
                while True:
                    self.wfile.write(b"x")
                    time.sleep(0.05)
            return
        self.send_response(200 if self.server.published else 503)
        self.end_headers()
        self.wfile.write(self.server.published)

    def log_message(self, *_):
        pass


class X509Frontend:
    """A front-end that runs the x509 program, with one CA whose CRL a local server publishes."""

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

    def run(self, action, stdin=""):
        """Run an action of the x509 program and return its stderr, which is empty on success."""
        settings_file = self.folder / "x509.json"
        settings_file.write_text(json.dumps(self.settings))
        argv = [sys.executable, "-ISc", self.program, "--settings", settings_file]
        result = subprocess.run(
            [*argv, action],
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=LONG_TIMEOUT_S,
        )
        assert "Traceback" not in result.stderr
        assert result.returncode == bool(result.stderr)
        self.last_stdout = result.stdout
        return result.stderr

    def fetch(self, crl):
        """Publish a CRL, run the ``fetch`` action, and return its error message, if any."""
        self.server.published = crl
        return self.run("fetch")

    def login(self, secret, user="ada"):
        """Run the ``login`` action and return the reason for a refusal; empty on success."""
        fields = f"<USERNAME>{user}</USERNAME><PASSWORD>unused</PASSWORD><SECRET>{secret}</SECRET>"
        return self.run("login", f"<AUTHN>{fields}</AUTHN>")


@pytest.fixture
def frontend(tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), CrlHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield X509Frontend(tmp_path, server)
        server.shutdown()


@pytest.fixture
def ada():
    """Return Ada's certificate and key, issued by the trusted CA."""
    return CertificateHolder("Ada King", root_ca())


def test_certificate_login_works_until_the_certificate_is_revoked(frontend, ada):
    """``login`` and ``fetch`` return an error message, which is empty on success.

    Zoë's certificate stays valid, and fetching an unchanged CRL prints nothing.
    """
    assert "no revocation list was fetched" in frontend.login(ada.login("ada"))
    assert not frontend.fetch(root_ca().make_crl())
    assert not frontend.login(ada.login("ada"))
    assert not frontend.fetch(root_ca().make_crl(ada, encoding=Encoding.PEM))
    assert "stored" in frontend.last_stdout
    assert "certificate revoked" in frontend.login(ada.login("ada"))
    assert not frontend.login(CertificateHolder("Zoë", root_ca()).login("zoe"), "zoe")
    assert (frontend.run("fetch"), frontend.last_stdout) == ("", "")


@pytest.mark.slow
def test_invalid_download_does_not_replace_the_stored_crl(frontend, ada, monkeypatch):
    """The stored CRL revokes Ada. No later download does, so each must be refused.

    The system trusts the foreign CA, which must not make its CRL acceptable.
    """
    lab_ca = root_ca()
    foreign_ca = root_ca("foreign")
    (frontend.folder / "system.pem").write_text(foreign_ca.pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(frontend.folder / "system.pem"))
    same_second_crl = lab_ca.make_crl()
    frontend.fetch(lab_ca.make_crl(ada))
    for crl, problem in [
        (b"", "cannot fetch"),
        (b"<html>Log in</html>", "is not a revocation list"),
        (lab_ca.make_crl()[:-9], "is not a revocation list"),
        (foreign_ca.make_crl(), "not signed by this CA"),
        (same_second_crl, "an older list"),
        (lab_ca.make_crl(issued_days=-2), "an older list"),
        (lab_ca.make_crl(issued_days=2), "check the clocks"),
        (lab_ca.make_crl(expiry_days=-0.5), "too old"),
    ]:
        assert problem in frontend.fetch(crl)
    assert "certificate revoked" in frontend.login(ada.login("ada"))


@pytest.mark.slow
def test_ageing_crl_first_warns_and_then_blocks_logins(frontend, ada):
    """A CRL of 9 days is fine at a limit of 30 days, warns at 10 and blocks at 8.

    An expired or damaged stored CRL also blocks logins, and a new fetch replaces it.
    """
    frontend.fetch(root_ca().make_crl(issued_days=-9))
    assert (frontend.run("check"), frontend.last_stdout) == ("", "")
    frontend.lab["max_age_days"] = 10
    assert not frontend.run("check")
    assert "logins end at" in frontend.last_stdout
    frontend.lab["max_age_days"] = 8
    assert "too old" in frontend.run("check")
    assert "too old" in frontend.login(ada.login("ada"))
    (crl_file,) = frontend.folder.glob("*.crl")
    crl_file.write_bytes(root_ca().make_crl(expiry_days=-0.5, encoding=Encoding.PEM))
    assert "too old" in frontend.login(ada.login("ada"))
    crl_file.write_text("damaged")
    assert "not signed" in frontend.login(ada.login("ada"))
    assert not frontend.fetch(root_ca().make_crl())


def test_invalid_login_tokens_and_certificates_are_refused(frontend, ada):
    frontend.fetch(root_ca().make_crl())
    server_auth_only = x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.SERVER_AUTH])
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
        (CertificateHolder("Ada King", root_ca(), server_auth_only).login("ada"), "purpose"),
    ]:
        assert problem in frontend.login(secret)
    assert "is not the subject" in frontend.login(ada.login("bob"), "bob")


@pytest.mark.parametrize(
    ("subject", "matches"),
    [
        ("subject=O = Lab, CN = Zo\\C3\\AB", True),
        ("CN=Zoë,O=Lab", True),
        ("/CN=Zoë/O=Lab", False),
        ("/O=Lab/CN=zoë", False),
    ],
)
def test_subject_dn_matches_in_any_notation_but_order_and_case_matter(frontend, subject, matches):
    frontend.fetch(root_ca().make_crl())
    frontend.settings["subjects"]["zoe"] = subject
    refusal = frontend.login(CertificateHolder("Zoë", root_ca()).login("zoe"), "zoe")
    assert refusal == ("" if matches else "/O=Lab/CN=Zoë is not the subject of this user\n")


def test_common_name_with_a_slash_does_not_match_two_dn_attributes(frontend):
    frontend.fetch(root_ca().make_crl())
    frontend.settings["subjects"]["ada"] = "/O=Lab/CN=Ada/UID=7"
    assert "is not the subject" in frontend.login(
        CertificateHolder("Ada/UID=7", root_ca()).login("ada")
    )


def test_intermediate_ca_works_while_the_crl_of_another_ca_is_invalid(frontend, ada):
    """Both CAs share one URL, which serves the intermediate's CRL, so ``lab`` has no CRL."""
    intermediate_ca = CertificateHolder("Second", root_ca(), key="foreign", ca=True)
    frontend.settings["authorities"]["second"] = frontend.lab | {"certificate": intermediate_ca.pem}
    revoked_holder = CertificateHolder("Ada King", intermediate_ca)
    assert frontend.fetch(intermediate_ca.make_crl(revoked_holder)).startswith("lab: ")
    assert not frontend.login(CertificateHolder("Ada King", intermediate_ca).login("ada"))
    assert "certificate revoked" in frontend.login(revoked_holder.login("ada"))
    assert frontend.login(ada.login("ada"))


def test_crl_is_fetched_through_the_proxy_unless_its_host_is_direct(frontend):
    """The CRL server is also the proxy. A proxy request has the full URL as its path."""
    frontend.settings["proxy"] = frontend.url
    frontend.lab["revocation_list"] += "/lab.crl"
    assert not frontend.fetch(root_ca().make_crl())
    assert frontend.server.asked == f"{frontend.url}/lab.crl"
    frontend.settings["direct"] = ["127.0.0.1"]
    assert not frontend.run("fetch")
    assert frontend.server.asked == "/lab.crl"


def crl_scope(
    name=None, users=False, authorities=False, reasons=None, indirect=False, attribute_certs=False
):
    """Return arguments for ``make_crl`` that add a critical Issuing Distribution Point.

    That extension limits which certificates the CRL covers.
    """
    point = x509.IssuingDistributionPoint(
        name, None, users, authorities, reasons, indirect, attribute_certs
    )
    return {"marks": [(point, True)]}


PARTIAL_CRLS = {
    "delta": {"marks": [(x509.DeltaCRLIndicator(1), True)]},
    "uncritical delta": {"marks": [(x509.DeltaCRLIndicator(1), False)]},
    "reasons": crl_scope(reasons=frozenset([x509.ReasonFlags.superseded])),
    "authorities": crl_scope(DISTRIBUTION_POINT, authorities=True),
    "attributes": crl_scope(attribute_certs=True),
    "indirect": crl_scope(indirect=True),
    "critical": {"marks": [(UNKNOWN_EXTENSION, True)]},
    "critical entry": {"of_entry": [(UNKNOWN_EXTENSION, True)]},
    "foreign entry": {"of_entry": [(x509.CertificateIssuer(DISTRIBUTION_POINT), False)]},
}


@pytest.mark.parametrize("kind", PARTIAL_CRLS)
def test_partial_or_delta_crl_is_refused(tmp_path, ada, kind):
    (tmp_path / "lab.pem").write_text(root_ca().pem)
    partial_crl = root_ca().make_crl(ada, encoding=Encoding.PEM, **PARTIAL_CRLS[kind])
    with pytest.raises(RefusedError, match="publish the whole list"):
        RevocationList(partial_crl, tmp_path / "lab.pem", 0)


@pytest.mark.slow
def test_delta_crl_is_neither_stored_nor_used(frontend, ada):
    zoe = CertificateHolder("Zoë", root_ca())
    lab_ca = root_ca()
    full_crl = lab_ca.make_crl(ada)
    delta_crl = lab_ca.make_crl(issued_days=-0.5, encoding=Encoding.PEM, **PARTIAL_CRLS["delta"])
    frontend.fetch(full_crl)
    assert "publish the whole list" in frontend.fetch(delta_crl)
    assert "certificate revoked" in frontend.login(ada.login("ada"))
    # Simulate a delta CRL that an earlier b2ct release stored.
    next(frontend.folder.glob("*.crl")).write_bytes(delta_crl)
    assert "publish the whole list" in frontend.login(ada.login("ada"))
    assert not frontend.fetch(full_crl)
    assert not frontend.login(zoe.login("zoe"), "zoe")


@pytest.mark.slow
def test_crl_may_name_a_distribution_point_but_not_narrow_stored_scope(frontend):
    """A new CRL may cover more certificates than the stored one, but not fewer or others.

    ``crl_scope`` limits a CRL to a distribution point. ``marks`` and ``of_entry`` add a
    non-critical extension, which is ignored. ``fetch`` returns an error message, if any.
    """
    lab_ca = root_ca()
    points = [x509.DistributionPoint(DISTRIBUTION_POINT, None, None, None)]
    ada = CertificateHolder("Ada King", lab_ca, x509.CRLDistributionPoints(points))
    assert not frontend.fetch(lab_ca.make_crl(**crl_scope(DISTRIBUTION_POINT, users=True)))
    assert not frontend.fetch(
        lab_ca.make_crl(**crl_scope(DISTRIBUTION_POINT), of_entry=[(UNKNOWN_EXTENSION, False)])
    )
    assert not frontend.login(ada.login("ada"))
    other_point = [x509.UniformResourceIdentifier("http://ca.example.org/2.crl")]
    assert "other certificates" in frontend.fetch(lab_ca.make_crl(**crl_scope(other_point)))
    assert not frontend.fetch(lab_ca.make_crl(ada, marks=[(UNKNOWN_EXTENSION, False)]))
    assert "other certificates" in frontend.fetch(lab_ca.make_crl(**crl_scope(DISTRIBUTION_POINT)))
    assert "certificate revoked" in frontend.login(ada.login("ada"))


@pytest.mark.slow
def test_crl_with_a_lower_number_or_earlier_date_is_refused(frontend, ada):
    lab_ca = root_ca()
    frontend.fetch(lab_ca.make_crl(crl_number=50))
    assert not frontend.fetch(lab_ca.make_crl(ada, crl_number=50))
    for issued_days, crl_number in [(-0.5, 49), (-2, 51), (-1, 50)]:
        assert "an older list" in frontend.fetch(
            lab_ca.make_crl(issued_days=issued_days, crl_number=crl_number)
        )
    assert "certificate revoked" in frontend.login(ada.login("ada"))
    # A CA that restarts its CRL numbers is accepted once the stored CRL has expired.
    frontend.lab["max_age_days"] = 0.75
    assert not frontend.fetch(lab_ca.make_crl(ada, issued_days=-0.5, crl_number=1))


def test_slow_crl_servers_time_out_without_blocking_other_cas(frontend, ada):
    """Each CA's URL has an endless response, in the header, the body or after a redirect.

    Only ``to-list`` redirects to the real CRL, which lets Ada log in. ``colours`` is an HTTP error
    with terminal control codes.
    """
    assert "DOWNLOAD_TIMEOUT_S = 30" in frontend.program
    frontend.program = frontend.program.replace("DOWNLOAD_TIMEOUT_S = 30", "DOWNLOAD_TIMEOUT_S = 2")
    frontend.settings["authorities"] = {
        path[1:]: frontend.lab | {"revocation_list": frontend.url + path}
        for path in ENDLESS_RESPONSES
    }
    problems = dict(
        line.split(": ", 1) for line in frontend.fetch(root_ca().make_crl()).splitlines()
    )
    assert problems.pop("colours").isprintable()
    assert list(problems) == ["header", "body", "to-body"]
    assert all("no whole answer within" in problem for problem in problems.values())
    assert not frontend.login(ada.login("ada"))
