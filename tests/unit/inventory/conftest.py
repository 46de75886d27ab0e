"""The shared fixtures that the tests of this folder use."""

from tests.support.opennebula.fixtures import cloud, make_oned

__all__ = ["cloud", "make_oned"]
