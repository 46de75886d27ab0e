"""The files in which desktop programs keep virtual machines: VMDK, VDI, VHDX, qcow2 and OVA."""
