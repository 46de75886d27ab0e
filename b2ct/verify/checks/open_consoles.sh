#!/bin/sh
# Print the running VMs that have a console without a password of its own.
names=$(virsh --connect qemu:///system list --name) || exit
for name in $names; do
    if ! definition=$(virsh --connect qemu:///system dumpxml --security-info "$name"); then
        # Only a VM that has ended meanwhile may be passed over.
        running=$(virsh --connect qemu:///system list --name) || exit
        ! echo "$running" | grep -qwF -- "$name" || exit 1
    elif printf '%s\n' "$definition" |
        grep -E "<graphics type='(vnc|spice)'" | grep -qv " passwd='"; then
        echo "$name"
    fi
done
