"""Facts about OpenNebula's network drivers that both b2ct and the modules need."""

#: The drivers that put PHYDEV itself into the bridge.
BRIDGING = ("fw", "bridge")
#: Networks in oned can also have the driver ebtables of OpenNebula 6.10.
UNTAGGED = (*BRIDGING, "ebtables")
#: The bridge of the network with ``nat: true``.
NAT_BRIDGE = "br-vms"
#: The drivers that apply security groups and spoofing filters on Linux bridges.
FILTERING = ("fw", "802.1Q", "vxlan", "elastic", "nodeport", "ebtables")
#: A value of FILTER_IP_SPOOFING for networks whose guests choose IPv6 addresses themselves. It
#: keeps them off the addresses of others. The network's IPv4 and static IPv6 ranges follow it, each
#: as a space and FIRST-LAST. OpenNebula's own filter reads it as NO.
LEASES_ONLY = "LEASES"
#: The kinds of NIC that the port filter cannot see, by their names in ``site.accepted_risks``.
OPEN_VSWITCH, PCI_NICS = "open_vswitch", "pci_nics"


def bypass_remedy(risk: str) -> str:
    """Return how an admin accepts a kind of NIC that bypasses the port filter."""
    return (
        f"to accept this, add {risk} to site.accepted_risks;"
        " in plain Ansible, to opennebula_node_unfiltered_nics"
    )
