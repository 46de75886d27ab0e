"""The shared fixtures that the tests of this folder use."""

from tests.support.deploy.fixtures import b2ct, scratch, stages
from tests.support.deploy.workstation import node, site

__all__ = ["b2ct", "node", "scratch", "site", "stages"]
