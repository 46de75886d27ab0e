"""The shared fixtures that the tests of this folder use."""

from tests.support.node.usage import stand_in, store, usage

__all__ = ["stand_in", "store", "usage"]
