"""The fixtures for downloads: a web server with TLS, and a store of the test's own."""

from tests.support.doubles.vendor_fixtures import (
    isolated_environment,
    key_maker,
    stranger_key,
    tls_ca,
    tls_web,
    vendor_key,
)

__all__ = ["isolated_environment", "key_maker", "stranger_key", "tls_ca", "tls_web", "vendor_key"]
