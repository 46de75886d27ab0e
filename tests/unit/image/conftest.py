"""Fixtures for downloads: a TLS web server, and a separate store for each test."""

from tests.support.doubles.vendor_fixtures import (
    isolated_environment,
    key_maker,
    stranger_key,
    tls_ca,
    tls_web,
    vendor_key,
)

__all__ = ["isolated_environment", "key_maker", "stranger_key", "tls_ca", "tls_web", "vendor_key"]
