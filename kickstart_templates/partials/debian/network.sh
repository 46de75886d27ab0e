# --- The network of the installation ---------------------------------------------------------
# The installer's netcfg supports neither bonds nor VLANs, but its kernel does: so this script brings up
# the network. $W/network lists the steps, one directive per line.

# stop_network_setup REASON: stop the installation because the network cannot be brought up.
stop_network_setup() {
    stop "The network of the installation could not be brought up: $1." \
        "The planned steps: $(tr '\n' ';' <"$W/network")" \
        'Check cable, switch port and VLAN, or correct networks: and nics: in site.yml.'
}

# Run a command that leaves a daemon behind, without passing on the installer's debconf pipes.
in_background() {
    (
        for handle in 3 4 5 6 7 8 9; do eval "exec $handle>&-"; done
        exec "$@" </dev/null >>"$W/background.log" 2>&1
    )
}

# wait_carrier DEVICE: wait up to 45 seconds for a link, or stop.
wait_carrier() {
    carrier_left=45
    while :; do
        read_value "$R/sys/class/net/$1/carrier"
        [ "$value" != 1 ] || return 0
        carrier_left=$((carrier_left - 1))
        [ "$carrier_left" -gt 0 ] || stop_network_setup "$1 has no link"
        sleep 1
    done
}

# Bring the interface $1 up. Router advertisements are accepted only if site.yml says so: any other router
# would add a second default route.
set_link_up() {
    grep -q "^auto " "$W/network" || {
        echo 0 >"$R/proc/sys/net/ipv6/conf/$1/accept_ra"
    } 2>/dev/null
    ip link set dev "$1" up || stop_network_setup "$1 cannot be brought up"
}

# set_bond_option NAME VALUE: set an option of $bond. The kernel takes ARP targets one by one, with a plus.
set_bond_option() {
    option_values=$2
    [ "$1" != arp_ip_target ] || option_values=$(printf '+%s\n' "$2" | sed 's/,/ +/g')
    for option_value in $option_values; do
        echo "$option_value" >"$bonding/$bond/bonding/$1" || stop_network_setup "$bond does not take $1=$2"
    done
}

# make_bond NAME MODE [MEMBER | OPTION=VALUE]...: create a bond, and wait for its link.
make_bond() {
    bond=$1
    bonding=$R/sys/class/net
    [ -e "$bonding/bonding_masters" ] || modprobe bonding max_bonds=0 ||
        stop_network_setup 'this kernel does not support bonds'
    has_word "$(cat "$bonding/bonding_masters")" "$bond" || echo "+$bond" >"$bonding/bonding_masters"
    echo "$2" >"$bonding/$bond/bonding/mode"
    echo 100 >"$bonding/$bond/bonding/miimon"
    case $2 in
    802.3ad) echo fast >"$bonding/$bond/bonding/lacp_rate" ;;
    esac
    shift 2
    for member; do
        case $member in *=*) set_bond_option "${member%%=*}" "${member#*=}" && continue ;; esac
        ip link set dev "$member" down
        echo "+$member" >"$bonding/$bond/bonding/slaves" || stop_network_setup "$member cannot join $bond"
    done
    set_link_up "$bond"
    wait_carrier "$bond"
}

# make_vlan DEVICE TAG: create the VLAN interface, and bring it up.
make_vlan() {
    [ -e "$R/proc/net/vlan/config" ] || modprobe 8021q || stop_network_setup 'this kernel does not support VLANs'
    vlan_name=$1.$2 vlan_naming=DEV_PLUS_VID_NO_PAD
    [ ${#vlan_name} -le 15 ] || vlan_name=vlan$2 vlan_naming=VLAN_PLUS_VID_NO_PAD
    [ -e "$R/sys/class/net/$vlan_name" ] || {
        vconfig set_name_type "$vlan_naming" >/dev/null 2>&1
        vconfig add "$1" "$2" >/dev/null || stop_network_setup "VLAN $2 cannot be created on $1"
    }
    set_link_up "$vlan_name"
}

# add_address DEVICE ADDRESS
add_address() {
    ip addr add "$2" dev "$1" || stop_network_setup "address $2 cannot be set on $1"
    # Wait for IPv6 duplicate address detection.
    case $2 in *:*) sleep 3 ;; esac
}

# add_gateway ROUTER DEVICE
add_gateway() {
    case $1 in
    *:*) ip -6 route add default via "$1" dev "$2" ;;
    *) ip route add default via "$1" dev "$2" ;;
    esac || stop_network_setup "gateway $1 cannot be set on $2"
}

# add_route DESTINATION ROUTER DEVICE
add_route() {
    case $1 in
    *:*) ip -6 route add "$1" via "$2" dev "$3" ;;
    *) ip route add "$1" via "$2" dev "$3" ;;
    esac || stop_network_setup "the route to $1 over $2 cannot be set on $3"
}

request_dhcp() {
    in_background udhcpc -i "$1" -t 10 -T 3 -n -p "/var/run/udhcpc.$1.pid" ||
        stop_network_setup "no DHCP server answers on $1"
}

# await_router DEVICE: wait up to 30 seconds for a global IPv6 address from a router advertisement, or stop.
await_router() {
    router_left=30
    while :; do
        ip -6 addr show dev "$1" 2>/dev/null | grep 'inet6.*scope global' >/dev/null && return 0
        router_left=$((router_left - 1))
        [ "$router_left" -gt 0 ] || stop_network_setup "no router answers on $1"
        sleep 1
    done
}

# Keep netcfg from starting: it removes the existing configuration before it looks at netcfg/enable. The
# files that it would have written are written here; the installer copies them to the new system.
replace_netcfg() {
    printf '%s\n' '#!/bin/sh' 'exit 0' >"$R/var/lib/dpkg/info/netcfg.postinst"
    mkdir -p "$R/etc/network"
    write_interfaces "$R/etc/network/interfaces"
    cp "$W/resolv" "$R/etc/resolv.conf"
    printf '%s\n' "$host_name" >"$R/etc/hostname"
    cp "$W/root/etc/hosts" "$R/etc/hosts"
    for netcfg_file in network/interfaces resolv.conf hostname hosts; do
        chmod 644 "$R/etc/$netcfg_file"
    done
}

# write_interfaces FILE: configure only the loopback interface for ifupdown.
write_interfaces() {
    printf '%s\n' '# See /etc/systemd/network' 'auto lo' 'iface lo inet loopback' >"$1"
}

# Write $W/resolv, in the format of resolv.conf, from the dns and search directives.
write_resolv() {
    : >"$W/resolv"
    while read -r directive first_arg other_args; do
        case $directive in
        dns) printf '%s\n' "$first_arg" | tr ',' '\n' | sed 's/^/nameserver /' >>"$W/resolv" ;;
        search) printf 'search %s\n' "$first_arg${other_args:+ $other_args}" >>"$W/resolv" ;;
        esac
    done <"$W/network"
}

# Carry out the directives in $W/network, and set the host name.
bring_up_network() {
    write_resolv
    set_link_up lo
    # shellcheck disable=SC2086 # the rest of a bond's or route's line is several words
    while read -r directive first_arg other_args; do
        case $directive in
        card) set_link_up "$first_arg" && wait_carrier "$first_arg" ;;
        bond) make_bond "$first_arg" $other_args ;;
        vlan) make_vlan "$first_arg" "$other_args" ;;
        address) add_address "$first_arg" "$other_args" ;;
        gateway) add_gateway "$first_arg" "$other_args" ;;
        route) add_route "$first_arg" $other_args ;;
        dhcp) request_dhcp "$first_arg" ;;
        auto) await_router "$first_arg" ;;
        dns | search) ;;
        *) stop "Unknown directive $directive for the network: please report it." ;;
        esac
    done <"$W/network"
    replace_netcfg
    hostname "$host_name"
    announce "network is up: $(tr '\n' ';' <"$W/network")"
}
