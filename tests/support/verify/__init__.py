"""Helpers for tests of `b2ct verify`."""
