"""The shared fixtures that the tests of this folder use."""

from tests.support.media.iso_fixtures import built

__all__ = ["built"]
