"""Sections about the networks and their addresses."""
