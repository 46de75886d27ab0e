"""Containers with systemd in which the roles are tested.

README.md explains how to use them.
"""
