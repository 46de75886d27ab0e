"""Clients and objects for tests against the double of oned."""
