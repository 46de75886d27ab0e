"""Containers with systemd in which the roles are tested.

README.md tells how.
"""
