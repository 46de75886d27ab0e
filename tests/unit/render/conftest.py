"""The shared fixtures that the tests of this folder use."""

from tests.support.installers.fixtures import example, machine, node_ks, raw, site_ks

__all__ = ["example", "machine", "node_ks", "raw", "site_ks"]
