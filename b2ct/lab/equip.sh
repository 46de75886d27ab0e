# shellcheck shell=sh
# Functions that prepare an installed lab server for b2ct deploy.

# put MODE FILE TEXT replaces a file in one step: a deployed HA pair may fence at any moment.
put() {
    printf %s "$3" | install -D -m "$1" /dev/stdin "$2.new"
    mv "$2.new" "$2"
}

# name_nic NAME MAC renames a NIC. The NICs of a bond share an address, and show their own as
# permaddr.
name_nic() {
    for device in /sys/class/net/*/device; do
        old=$(basename "${device%/device}")
        mac=$(ip -o link show dev "$old" | sed -E 's/.*(ether|permaddr) ([0-9a-f:]+).*/\2/')
        if [ "$mac" = "$2" ] && [ "$old" != "$1" ]; then
            ip link property del dev "$old" altname "$1" 2>/dev/null || true
            ip link set dev "$old" down
            ip link set dev "$old" name "$1" up || { ip link set dev "$old" up; exit 1; }
        fi
    done
}
