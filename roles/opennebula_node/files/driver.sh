#!/bin/sh
# Fail on a front-end whose VM driver does not call the port filter, or will not when it starts.
[ ! -e /etc/one/oned.conf ] || [ -e /usr/libexec/b2ct/route_ports.rb ] || exit 3
for pid in $(pgrep --full '^[^ ]*ruby[^ ]* .*/one_vmm_exec[.]rb'); do
    grep -q route_ports.rb "/proc/$pid/environ" || [ ! -e "/proc/$pid" ] || exit 3
done
