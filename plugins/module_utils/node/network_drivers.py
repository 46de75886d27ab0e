"""Facts about OpenNebula's network drivers that both b2ct and the modules need."""

#: The drivers that put PHYDEV itself into the bridge.
BRIDGING = ("fw", "bridge")
#: Networks in oned can also have the driver ebtables of OpenNebula 6.10.
UNTAGGED = (*BRIDGING, "ebtables")
#: The bridge of the network with ``nat: true``.
NAT_BRIDGE = "br-vms"
