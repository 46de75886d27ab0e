"""The shared fixtures that the tests of this folder use."""

from tests.support.doubles.bmc_fixtures import room

__all__ = ["room"]
