"""The shared fixtures that the tests of this folder use."""

from tests.support.maintain.fixtures import bench, failing_checks

__all__ = ["bench", "failing_checks"]
