#!/bin/sh
# Print the running VMs that have a console without a password of its own.
names=$(virsh --connect qemu:///system list --name) || exit
for name in $names; do
    if virsh --connect qemu:///system dumpxml --security-info "$name" |
        grep -E "<graphics type='(vnc|spice)'" | grep -qv " passwd='"; then
        echo "$name"
    fi
done
