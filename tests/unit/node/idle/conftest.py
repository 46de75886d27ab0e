"""The shared fixtures that the tests of this folder use."""

from tests.support.node.idle import idle_defaults, site

__all__ = ["idle_defaults", "site"]
