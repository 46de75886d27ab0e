"""The shared fixtures that the tests of this folder use."""

from tests.support.doubles.vendor_fixtures import (
    client,
    expired_key,
    isolated_environment,
    key_maker,
    store,
    stranger_key,
    tls_ca,
    tls_web,
    vendor_key,
    vendor_site,
    web,
)

__all__ = [
    "client",
    "expired_key",
    "isolated_environment",
    "key_maker",
    "store",
    "stranger_key",
    "tls_ca",
    "tls_web",
    "vendor_key",
    "vendor_site",
    "web",
]
