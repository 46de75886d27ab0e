#!/bin/sh
# Press the power button of guests. OpenNebula's own poweroff would destroy them after three minutes (FORCE_DESTROY in kvmrc).
# Usage: power.sh stop GUEST...
shift
for guest; do
    # It may be off by now.
    virsh --connect qemu:///system shutdown "$guest" || :
done
