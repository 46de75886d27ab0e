#!/bin/sh
# Print the systemd state (stopped, started or restarted) that the helper service $1 needs. Its unit touches the file "started" at each start.
set -eu

if ! systemctl --quiet is-active opennebula; then
    echo stopped
elif newer=$(find "/usr/local/sbin/b2ct-$1" "/etc/b2ct/$1.json" "/etc/systemd/system/b2ct-$1.service" \
    -cnewer "/run/b2ct-$1/started" 2>/dev/null) && [ -z "$newer" ]; then
    echo started
else
    echo restarted
fi
