"""Clients and objects for tests against the fake oned."""
