# --- The steps of %pre ----------------------------------------------------------------------------

# Check the hardware and disks of a node of site.yml, and write its kickstart fragments and files.
prepare_known() {
    kind=$NODE_KIND
    announce "this server is $NODE of site $SITE"
    # The NICs come first: that step records a server that matches this node only by its serial number.
    # shellcheck disable=SC2086 # one word per NIC
    resolve_nics $NODE_CARDS
    check_hardware
    select_disks
    # shellcheck disable=SC2086 # one word a disk
    check_boot_disks $group_disks
    guard_disks
    [ -z "$DISK_ROWS" ] || fill_in_disks
    stop_arrays
    fill_in_server
    node_files "$NODE"
    check_fragments
    announce "installing on $disk_name ($d_model, serial $d_serial, $d_size)"
}

# Stop an installation that would begin without a network or without a disk.
check_fragments() {
    grep -e --activate "$W/network.ks" >/dev/null || stop 'The kickstart has no network configuration: please report this.'
    grep '^clearpart' "$W/storage.ks" >/dev/null || stop 'The kickstart has no disk configuration: please report this.'
}

# Install the static routes as a NetworkManager dispatcher script, because a kickstart cannot express them.
# It runs before a device is reported as connected, which the installer waits for.
install_route_hook() {
    [ -f "$W/routes.sh" ] || return 0
    hook=$R/etc/NetworkManager/dispatcher.d/pre-up.d/50-b2ct-routes
    if ! { mkdir -p "${hook%/*}" && cp "$W/routes.sh" "$hook" && chmod 700 "$hook"; }; then
        stop "$hook could not be written, so the installer would lack the routes of site.yml."
    fi
}

main() {
    trap unexpected_end EXIT
    : >"$W/names.sed"
    : >"$W/keep.sed"
    : >"$W/files"
    log "b2ct $VERSION, site $SITE, $RELEASE"
    find_python
    hash_kickstart
    read_server_identity
    find_medium
    choose_node
    if [ -n "$NODE" ]; then prepare_known; else prepare_unknown; fi
    install_route_hook
    case $kickstart_sha256 in unknown) ;; *) printf '%s\n' "$kickstart_short" >"$W/kickstart" ;; esac
    printf '%s\n' "$NODE" >"$W/node"
    cp "$0" "$W/script" || stop "$W/script could not be written: memory is full."
    finished=yes
    close_consoles
}

main
