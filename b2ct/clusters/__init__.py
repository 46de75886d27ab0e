"""Operate a site's running clusters: the HA pair, and the hypervisors with their SAN.

The state is read from the nodes over SSH, as root, and is not stored on the workstation. `b2ct
verify` uses the same functions to check it.
"""
