# --- The server: model, serial number, NICs -------------------------------------------------------

# Set $server_serial and $server_model, and write a line "NAME MAC" for each NIC to $W/cards.
read_server_identity() {
    read_value "$R/sys/class/dmi/id/product_serial"
    server_serial=$value
    read_value "$R/sys/class/dmi/id/sys_vendor"
    server_model=$value
    read_value "$R/sys/class/dmi/id/product_name"
    server_model="$server_model $value"
    : >"$W/cards"
    for nic_path in "$R"/sys/class/net/*; do
        [ -e "$nic_path/device" ] || continue
        # The members of a bond that is up show the bond's address.
        read_value "$nic_path/bonding_slave/perm_hwaddr"
        [ -n "$value" ] || read_value "$nic_path/address"
        printf '%s %s\n' "${nic_path##*/}" "$(printf '%s' "$value" | sed 'y/ABCDEF/abcdef/')" >>"$W/cards"
    done
}

# Set $server_description to the server's model, serial number and NICs, for messages.
describe_server() {
    server_description="It is: $server_model, serial number ${server_serial:-unknown};"
    while read -r nic_name nic_mac; do
        server_description="$server_description $nic_name has MAC $nic_mac;"
    done <"$W/cards"
}

# Set $matched to the nodes of site.yml that have this server's serial number or one of its MAC addresses.
match_nodes() {
    matched=''
    if [ -n "$server_serial" ]; then
        node_by_serial "$server_serial"
        matched=$matching_node
    fi
    while read -r _ nic_mac; do
        node_by_mac "$nic_mac"
        if [ -n "$matching_node" ] && ! has_word "$matched" "$matching_node"; then
            matched="$matched${matched:+ }$matching_node"
        fi
    done <"$W/cards"
}

# resolve_nic NAME MAC: find a NIC of site.yml on this server, by MAC address if that is known, else by
# name. Sets $kernel_name and $kernel_mac; $kernel_name is empty if there is no such NIC.
resolve_nic() {
    kernel_name=''
    while read -r nic_name nic_mac; do
        if [ -n "$2" ] && [ "$nic_mac" != "$2" ]; then continue; fi
        if [ -z "$2" ] && [ "$nic_name" != "$1" ]; then continue; fi
        kernel_name=$nic_name
        kernel_mac=$nic_mac
    done <"$W/cards"
}

# resolve_nics NAME=MAC...: give every @{nic:NAME} and @{mac:NAME} of the node's files its value.
resolve_nics() {
    for nic_pair; do
        resolve_nic "${nic_pair%%=*}" "${nic_pair#*=}"
        if [ -z "$kernel_name" ]; then
            record_server
            missing="This server has no NIC ${nic_pair%%=*}"
            [ -z "${nic_pair#*=}" ] || missing="$missing with MAC address ${nic_pair#*=}"
            stop "$missing." \
                "It has: $(one_line "$W/cards")" \
                'Correct nics: or macs: of this node in site.yml (b2ct discover does), and rebuild the USB key or ISO.'
        fi
        [ "$kernel_name" = "${nic_pair%%=*}" ] ||
            log "card ${nic_pair%%=*} of the site file is called $kernel_name here"
        fill_in "nic:${nic_pair%%=*}" "$kernel_name"
        fill_in "mac:${nic_pair%%=*}" "$kernel_mac"
    done
}
