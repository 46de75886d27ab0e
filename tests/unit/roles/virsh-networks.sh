#!/bin/sh
# A mock of virsh that knows the network default.
set -eu
active=/run/libvirt/default-is-active
[ "$1" != --quiet ] || shift
case $* in
"net-info default")
    printf 'Name:           default\nActive:         %s\nBridge:         virbr0\n' \
        "$([ -e $active ] && echo yes || echo no)"
    ;;
"net-destroy default") rm $active ;;
"net-autostart default --disable") rm -f /etc/libvirt/qemu/networks/autostart/default.xml ;;
*) exit 64 ;;
esac
