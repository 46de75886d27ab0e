#!/bin/sh
# Send an ACPI shutdown to VMs. OpenNebula's own poweroff would destroy them after three minutes (FORCE_DESTROY in kvmrc).
# Usage: power.sh stop GUEST...
shift
for guest; do
    # The VM may already be off.
    virsh --connect qemu:///system shutdown "$guest" || :
done
