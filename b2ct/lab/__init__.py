"""A lab: the nodes of a site as VMs on this host, with their networks and disks.

A lab is created from a site.yml. Roles and checks reach its VMs over ssh, like any other hosts.
"""
