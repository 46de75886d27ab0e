"""The shared fixtures that the tests of this folder use."""

from tests.support.deploy.fixtures import b2ct, scratch, site, stages

__all__ = ["b2ct", "scratch", "site", "stages"]
