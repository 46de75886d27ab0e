"""The shared fixtures that the tests of this folder use."""

from tests.support.doubles.bmc_fixtures import bmc_site

__all__ = ["bmc_site"]
