# --- Which node this is ----------------------------------------------------------------------

# Set $NODE to the node of site.yml that this server is installed as; empty if the dialog has to ask.
choose_node() {
    match_nodes
    kernel_argument b2ct.ask
    [ "$value" != 1 ] || return 0
    kernel_argument b2ct.node
    requested_node=${value:-$ONLY_NODE}
    if [ -n "$requested_node" ]; then
        has_word "$NODES" "$requested_node" ||
            stop "The boot menu selects node $requested_node, which is not on this USB key or ISO." \
                "Nodes on it: $NODES"
        NODE=$requested_node
        node_facts "$NODE"
        has_word "$matched" "$NODE" || confirm_mismatch
        return 0
    fi
    case $matched in
    *' '*)
        describe_server
        stop "This server matches several nodes of site.yml: $matched." "$server_description" \
            'Correct serial: and macs: in site.yml and rebuild the USB key or ISO.'
        ;;
    esac
    NODE=$matched
    [ -z "$NODE" ] || node_facts "$NODE"
}

# Ask for consent if the boot entry names a node that neither a MAC address nor the serial number confirms.
confirm_mismatch() {
    if [ -z "$NODE_SERIAL$NODE_MACS" ]; then
        log "$NODE has neither macs nor serial in site.yml: nothing to compare with"
        return 0
    fi
    open_dialog
    describe_server
    print_dialog ''
    print_dialog "This installer is for $NODE, but the hardware of this server does not match it."
    print_dialog "site.yml expects serial number ${NODE_SERIAL:-not given}, MAC addresses ${NODE_MACS:-not given}"
    print_dialog "$server_description"
    [ -z "$matched" ] || print_dialog "It matches $matched."
    ask_consent "Type yes to install it as $NODE anyway: " "$ASK_TIMEOUT"
    log "install as $NODE anyway: $reply"
    [ "$reply" = yes ] || stop "This server is not $NODE." "$server_description" \
        'Correct macs: or serial: of the node in site.yml, or use another USB key or ISO.'
    # Its NICs have other MAC addresses than those in site.yml, so they are found by name.
    for nic_pair in $NODE_CARDS; do
        nics_by_name="${nics_by_name-}${nics_by_name:+ }${nic_pair%%=*}="
    done
    NODE_CARDS=${nics_by_name-}
}
