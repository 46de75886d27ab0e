"""Helpers that run the installers' scripts, or whole installations."""
