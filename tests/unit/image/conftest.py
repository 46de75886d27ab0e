"""The fixtures for downloads: a web server with TLS, and a store of the test's own."""

from tests.support.doubles.vendor_fixtures import alone, authority, maker, stranger, tls_web, vendor

__all__ = ["alone", "authority", "maker", "stranger", "tls_web", "vendor"]
