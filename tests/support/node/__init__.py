"""Helpers for tests of the node programs."""
