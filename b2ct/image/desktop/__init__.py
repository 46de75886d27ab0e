"""The VM file formats of desktop hypervisors: VMDK, VDI, VHDX, qcow2 and OVA."""
