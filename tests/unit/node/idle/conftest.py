"""The shared fixtures that the tests of this folder use."""

from tests.support.node.idle import defaults, site

__all__ = ["defaults", "site"]
