"""Sections about OpenNebula and its objects."""
