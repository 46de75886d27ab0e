"""The running clusters of a site: the failover pair, and the hypervisors with their shared disks.

The state is read from the nodes over ssh, as root, and is not stored here. `b2ct verify` uses the
same functions to check it.
"""
