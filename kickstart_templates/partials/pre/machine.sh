# --- The server: model, serial number, NICs -------------------------------------------------------

# Set $machine_serial and $machine_model, and write a line "NAME MAC" for each NIC to $W/cards.
read_machine() {
    read_value "$R/sys/class/dmi/id/product_serial"
    machine_serial=$value
    read_value "$R/sys/class/dmi/id/sys_vendor"
    machine_model=$value
    read_value "$R/sys/class/dmi/id/product_name"
    machine_model="$machine_model $value"
    : >"$W/cards"
    for card_path in "$R"/sys/class/net/*; do
        [ -e "$card_path/device" ] || continue
        # The members of a bond that is up show the bond's address.
        read_value "$card_path/bonding_slave/perm_hwaddr"
        [ -n "$value" ] || read_value "$card_path/address"
        printf '%s %s\n' "${card_path##*/}" "$(printf '%s' "$value" | sed 'y/ABCDEF/abcdef/')" >>"$W/cards"
    done
}

# Set $machine_lines to the server's model, serial number and NICs, for messages.
describe_lines() {
    machine_lines="It is: $machine_model, serial number ${machine_serial:-unknown};"
    while read -r card_name card_mac; do
        machine_lines="$machine_lines $card_name has MAC $card_mac;"
    done <"$W/cards"
}

# Set $matched to the nodes of site.yml that have this server's serial number or one of its MAC addresses.
match_machine() {
    matched=''
    if [ -n "$machine_serial" ]; then
        node_by_serial "$machine_serial"
        matched=$matching_node
    fi
    while read -r _ card_mac; do
        node_by_mac "$card_mac"
        if [ -n "$matching_node" ] && ! has_word "$matched" "$matching_node"; then
            matched="$matched${matched:+ }$matching_node"
        fi
    done <"$W/cards"
}

# resolve_card NAME MAC: find a NIC of site.yml on this server, by MAC address if that is known, else by
# name. Sets $kernel_name and $kernel_mac; $kernel_name is empty if there is no such NIC.
resolve_card() {
    kernel_name=''
    while read -r card_name card_mac; do
        if [ -n "$2" ] && [ "$card_mac" != "$2" ]; then continue; fi
        if [ -z "$2" ] && [ "$card_name" != "$1" ]; then continue; fi
        kernel_name=$card_name
        kernel_mac=$card_mac
    done <"$W/cards"
}

# resolve_cards NAME=MAC...: give every @{nic:NAME} and @{mac:NAME} of the node's files its value.
resolve_cards() {
    for card_pair; do
        resolve_card "${card_pair%%=*}" "${card_pair#*=}"
        if [ -z "$kernel_name" ]; then
            record_machine
            missing="This server has no NIC ${card_pair%%=*}"
            [ -z "${card_pair#*=}" ] || missing="$missing with MAC address ${card_pair#*=}"
            stop "$missing." \
                "It has: $(one_line "$W/cards")" \
                'Correct nics: or macs: of this node in site.yml (b2ct discover does), and rebuild the USB key or ISO.'
        fi
        [ "$kernel_name" = "${card_pair%%=*}" ] ||
            log "card ${card_pair%%=*} of the site file is called $kernel_name here"
        fill_in "nic:${card_pair%%=*}" "$kernel_name"
        fill_in "mac:${card_pair%%=*}" "$kernel_mac"
    done
}
