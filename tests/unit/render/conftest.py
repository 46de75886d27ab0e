"""The shared fixtures that the tests of this folder use."""

from tests.support.installers.fixtures import example_site, fake_server, node_ks, site_data, site_ks

__all__ = ["example_site", "fake_server", "node_ks", "site_data", "site_ks"]
