"""Fault injection for OpenNebula's real storage drivers; see README.md."""
