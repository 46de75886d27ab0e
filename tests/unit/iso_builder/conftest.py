"""The shared fixtures that the tests of this folder use."""

from tests.support.media.iso_fixtures import built_iso

__all__ = ["built_iso"]
