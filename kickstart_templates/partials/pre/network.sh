# --- The network of a server that is not in site.yml ----------------------------------------------

is_ipv4() {
    case $1 in *[!0-9.]* | .* | *. | *..* | '') return 1 ;; esac
    set -f
    old_ifs=$IFS
    IFS=.
    # shellcheck disable=SC2086 # the four numbers
    set -- $1
    IFS=$old_ifs
    set +f
    [ $# -eq 4 ] || return 1
    for octet; do
        case $octet in 0?* | ????*) return 1 ;; esac
        [ "$octet" -le 255 ] || return 1
    done
}

# Set $number to the IPv4 address $1 as an integer.
ipv4_to_number() {
    old_ifs=$IFS
    IFS=.
    # shellcheck disable=SC2086 # the four numbers
    set -- $1
    IFS=$old_ifs
    number=$(($1 * 16777216 + $2 * 65536 + $3 * 256 + $4))
}

# Set $address to the integer $1 as an IPv4 address.
number_to_ipv4() {
    address="$(($1 / 16777216)).$(($1 / 65536 % 256)).$(($1 / 256 % 256)).$(($1 % 256))"
}

# Whether site.yml uses the address $1, given as an integer. NET_TAKEN is a list of ranges FIRST-LAST.
is_taken() {
    for range in $NET_TAKEN; do
        [ "$1" -lt "${range%-*}" ] || [ "$1" -gt "${range#*-}" ] || return 0
    done
    return 1
}

# Set $address to the subnet's next address after $suggested that site.yml does not use; empty if there is none.
find_free_address() {
    free_number=$((NET_FIRST + 1))
    [ "$free_number" -gt "$suggested" ] || free_number=$((suggested + 1))
    address=''
    while [ "$free_number" -lt "$NET_LAST" ]; do
        skipped=no
        for range in $NET_TAKEN; do
            if [ "$free_number" -ge "${range%-*}" ] && [ "$free_number" -le "${range#*-}" ]; then
                free_number=$((${range#*-} + 1))
                skipped=yes
            fi
        done
        [ "$skipped" = no ] || continue
        number_to_ipv4 "$free_number"
        return 0
    done
}

# probe_address ADDRESS NIC: check whether another host uses it. Sets $probe to free, taken or unknown.
probe_address() {
    probe=unknown
    if [ "$NET_VLAN" != 0 ]; then
        print_dialog "(The network is tagged: whether $1 is in use could not be checked.)"
    elif command -v arping >/dev/null 2>&1; then
        arping -D -q -c 2 -w 4 -I "$2" "$1" >/dev/null 2>&1
        case $? in
        0) probe=free ;;
        1) probe=taken ;;
        *) print_dialog '(arping failed: whether the address is in use could not be checked.)' ;;
        esac
    elif command -v ping >/dev/null 2>&1; then
        probe=free
        ping -c 1 -W 2 -I "$2" "$1" >/dev/null 2>&1 && probe=taken
    else
        print_dialog "(The installer has neither arping nor ping: whether $1 is in use could not be checked.)"
    fi
    log "probe of $1 on $2: $probe"
}

# Set $install_nic and $install_mac, by asking if install.ask allows it. The default is the first fixed NIC
# with a link, or else the first fixed NIC.
choose_nic() {
    bring_up_nics
    nic_default=''
    nic_number=0
    set --
    while read -r nic_name nic_mac; do
        nic_number=$((nic_number + 1))
        read_value "$R/sys/class/net/$nic_name/carrier"
        nic_link='no link'
        [ "$value" != 1 ] || nic_link='link up'
        if ! can_be_default_nic "$nic_name"; then
            nic_link="$nic_link, not a fixed Ethernet NIC"
        elif [ "$value" = 1 ] && [ "$nic_link_seen" = no ]; then
            nic_default=$nic_number
            nic_link_seen=yes
        fi
        ! can_be_default_nic "$nic_name" || nic_default=${nic_default:-$nic_number}
        set -- "$@" "$nic_name, MAC $nic_mac, $nic_link"
    done <"$W/cards"
    [ $# -gt 0 ] || stop 'The installer found no NIC in this server.'
    choice=$nic_default
    if has_word "$ASK" network; then
        choose "NIC on network $NET_NAME:" "$nic_default" "$@"
    fi
    install_nic=$(sed -n "${choice}s/ .*//p" "$W/cards")
    install_mac=$(sed -n "${choice}s/.* //p" "$W/cards")
}

# Choose the NIC and the addressing $method; sets $address, $gateway and $dns too.
choose_network() {
    nic_link_seen=no
    choose_nic
    method=$NET_DEFAULT
    address=''
    gateway=''
    dns=$NET_DNS
    if [ "$NET_FIRST" -gt 0 ] && has_word "$ASK" network; then
        choose "Address on network $NET_NAME ($NET_SUBNET):" 1 'DHCP' 'static'
        [ "$choice" -ne 2 ] || choose_address
    fi
}

# Ask for a static $address, the $gateway and the name servers, $dns.
choose_address() {
    method=static
    suggested=0
    tries=0
    while :; do
        find_free_address
        ask 'Address' "${address:-none is free}"
        if [ "$timed_out" = yes ]; then
            tries=$((tries + 1))
            [ "$tries" -le 3 ] || stop 'No free address was found, and nobody answered.'
        fi
        check_address "$reply" && break
    done
    address=$reply
    while :; do
        ask 'Gateway (none: no default route)' "${NET_GATEWAY:-none}"
        gateway=$reply
        [ "$gateway" != none ] || gateway=''
        [ -n "$gateway" ] || break
        if is_ipv4 "$gateway"; then
            ipv4_to_number "$gateway"
            [ "$number" -le "$NET_FIRST" ] || [ "$number" -ge "$NET_LAST" ] || break
        fi
        print_dialog "$gateway is not an address of $NET_SUBNET."
    done
    while :; do
        ask 'Name servers (commas between them)' "$NET_DNS"
        dns=$(printf '%s\n' "$reply" | sed 's/[ ,][ ,]*/,/g; s/,$//')
        are_ipv4 "$dns" && break
        [ "$timed_out" = no ] || stop 'site.yml names no IPv4 name server, and nobody typed one.'
        print_dialog 'Please type IPv4 addresses with commas between them: this server gets no IPv6 address.'
    done
}

# check_address ADDRESS: whether it is a free host address of the subnet. If not, print why in the dialog.
check_address() {
    is_ipv4 "$1" || {
        print_dialog "$1 is not an IPv4 address."
        return 1
    }
    ipv4_to_number "$1"
    suggested=$number
    if [ "$number" -le "$NET_FIRST" ] || [ "$number" -ge "$NET_LAST" ]; then
        suggested=0
        print_dialog "$1 is not an address for a host on $NET_SUBNET."
        return 1
    fi
    if is_taken "$number"; then
        print_dialog "site.yml already uses $1 for something else."
        return 1
    fi
    print_dialog "Asking the network whether $1 is in use ..."
    probe_address "$1" "$install_nic"
    [ "$probe" != taken ] || {
        print_dialog "Another host answers for $1."
        return 1
    }
}

# Whether $1 is a comma-separated list of IPv4 addresses. NetworkManager refuses a connection without
# IPv6 that names an IPv6 server.
are_ipv4() {
    remaining_addresses=$1
    while [ -n "$remaining_addresses" ]; do
        list_address=${remaining_addresses%%,*}
        case $remaining_addresses in *,*) remaining_addresses=${remaining_addresses#*,} ;; *) remaining_addresses='' ;; esac
        is_ipv4 "$list_address" || return 1
    done
    [ -n "$1" ]
}
