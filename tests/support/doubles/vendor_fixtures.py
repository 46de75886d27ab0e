from __future__ import annotations

import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from b2ct.downloads.download import Client, Retries
from b2ct.downloads.store import Store
from tests.support.doubles.vendor import SIGNED_ENTRY, VendorSite
from tests.support.doubles.web_server import WebServer, serve
from tests.support.keys import Key, KeyMaker


@pytest.fixture(autouse=True)
def isolated_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Isolate the test from the tester's own store, catalogue, proxy and CA settings."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.delenv("B2CT_CATALOGUE", raising=False)
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)
    monkeypatch.delenv("CURL_CA_BUNDLE", raising=False)
    for name in ("http_proxy", "https_proxy", "all_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


@pytest.fixture(scope="session")
def key_maker() -> Iterator[KeyMaker]:
    """A generator of OpenPGP test keys, shared by the session."""
    instance = KeyMaker()
    yield instance
    instance.close()


@pytest.fixture(scope="session")
def vendor_key(key_maker: KeyMaker) -> Key:
    """The key with which the fake download site signs its checksum files."""
    return key_maker.make("Vendor <vendor@example.org>", clock="20240101T000000")


@pytest.fixture(scope="session")
def stranger_key(key_maker: KeyMaker) -> Key:
    """A valid signing key that is not the download site's."""
    return key_maker.make("Stranger <stranger@example.org>")


@pytest.fixture(scope="session")
def expired_key(key_maker: KeyMaker) -> Key:
    return key_maker.make("Old <old@example.org>", expired=True)


@pytest.fixture
def web() -> Iterator[WebServer]:
    with serve() as server:
        yield server


@pytest.fixture(scope="session")
def tls_ca() -> trustme.CA:
    return trustme.CA()


@pytest.fixture
def tls_web(
    tls_ca: trustme.CA, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[WebServer]:
    """An HTTPS server whose CA is trusted through SSL_CERT_FILE."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls_ca.issue_cert("localhost").configure_cert(context)
    tls_ca.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    with serve(context) as server:
        yield server


@pytest.fixture
def client() -> Client:
    return Client(Retries(attempts=3, pause_s=0.0), timeout_s=60.0)


@pytest.fixture
def store() -> Store:
    return Store()


@pytest.fixture
def vendor_site(
    web: WebServer,
    key_maker: KeyMaker,
    vendor_key: Key,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> VendorSite:
    """A download site that serves a signed ISO, with its entry in the active catalogue."""
    catalogue_file = tmp_path / "catalogue.yml"
    monkeypatch.setenv("B2CT_CATALOGUE", str(catalogue_file))
    download_site = VendorSite(web, key_maker, vendor_key, catalogue_file)
    download_site.publish()
    download_site.write(SIGNED_ENTRY)
    return download_site
