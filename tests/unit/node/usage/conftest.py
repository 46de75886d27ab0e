"""The shared fixtures that the tests of this folder use."""

from tests.support.node.usage import install_fake_program, run_usage, store

__all__ = ["install_fake_program", "run_usage", "store"]
