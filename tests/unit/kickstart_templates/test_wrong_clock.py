"""Test that installers blame the clock if the mirror's certificate is not valid at that time."""

from __future__ import annotations

import shutil
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.doubles.fake_server import script
from tests.support.doubles.web_server import serve
from tests.support.installers.debian_installer import (
    FakeDebianInstaller,
    render_preseed,
    set_up_node1,
)
from tests.support.installers.known_servers import assert_script_stops
from tests.support.installers.outcome import (  # noqa: F401 - a fixture
    KICKSTART,
    MIRROR,
    NO_SOURCE_LOG,
    assert_failure_shown,
    consoles,
)

CLOCK_MESSAGE = "This server's clock shows"
#: What GNU wget prints with OpenSSL (src/openssl.c) and with GnuTLS (src/gnutls.c).
WGET_ERRORS = ("  Issued certificate not yet valid.", "The certificate has not yet been activated")


@pytest.fixture(params=[400, -400], ids=["clock behind", "clock ahead"])
def mirror_url(request, tmp_path) -> Iterator[str]:
    """Yield the URL of a mirror whose certificate (ca.pem) is expired or not yet valid.

    It is valid for 90 days, starting 400 days from now or 400 days ago.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=localhost")
    valid_from = datetime.now(UTC) + timedelta(days=request.param)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1)
    builder = builder.not_valid_before(valid_from).not_valid_after(valid_from + timedelta(days=90))
    pem = serialization.Encoding.PEM
    (tmp_path / "ca.pem").write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(pem))
    (tmp_path / "key.pem").write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "ca.pem", tmp_path / "key.pem")
    with serve(context) as server:
        yield server.url


def test_anaconda_error_report_blames_the_clock(fake_server, consoles, mirror_url, tmp_path):  # noqa: F811 - a fixture
    """curl trusts the mirror's certificate, so only its dates can make it invalid."""
    fake_server.start(script(KICKSTART, "%pre").replace(MIRROR, mirror_url))
    assert fake_server.finish() == 0, fake_server.log()
    (fake_server.root / "bin/curl").symlink_to(shutil.which("curl"))
    fake_server.write("tmp/anaconda.log", NO_SOURCE_LOG)
    fake_server.start(script(KICKSTART, "%onerror"), CURL_CA_BUNDLE=str(tmp_path / "ca.pem"))
    assert_failure_shown(fake_server, consoles, "does not answer", CLOCK_MESSAGE, "firmware")
    assert fake_server.written("cause").count(CLOCK_MESSAGE) == 1


@pytest.mark.parametrize("error", WGET_ERRORS)
def test_debian_warns_of_clock_early_and_stops_before_erasing(fake_server, error):
    """The fake wget reports that the mirror's certificate is not valid yet."""
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    fake_server.cmdline("console=ttyS0")
    console = fake_server.console("ttyS0")
    installer = FakeDebianInstaller(fake_server, render_preseed(), "busybox")
    fake_server.program("wget", f"echo '{error}' >&2; exit 5")
    installer.start("early")
    console.expect.expect_exact(CLOCK_MESSAGE)
    console.expect.expect_exact("Press Enter")
    console.expect.send("\n")
    assert fake_server.finish() == 0, "a time server may still correct the clock"
    installer.start("disk")
    assert_script_stops(fake_server, console, "No disk has been changed", CLOCK_MESSAGE)
    assert installer.debconf_selections() is None
