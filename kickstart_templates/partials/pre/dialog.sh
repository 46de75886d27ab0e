# --- The dialog on a server that is not in site.yml -----------------------------------------------

# Ask all questions, and start over until the summary is confirmed.
run_dialog() {
    begin_dialog
    while :; do
        introduce_server
        choose_role
        profile_facts "$kind"
        check_hardware
        choose_host_name
        choose_network
        choose_disk
        last_screen && break
    done
}

# Open the dialog, or stop if install.ask allows no questions.
begin_dialog() {
    [ -n "$ASK" ] || {
        describe_server
        stop "This server is not in the site file of $SITE, and install.ask allows no questions." \
            "$server_description" 'Add it to site.yml, or allow questions there with install.ask, and rebuild the USB key or ISO.'
    }
    open_dialog
}

introduce_server() {
    print_dialog ''
    print_dialog "This server is not in the site file of $SITE."
    print_dialog "It is: $server_model, serial number ${server_serial:-unknown}"
    print_dialog "Press Enter to take the answer in brackets. It is also taken after $ASK_TIMEOUT seconds without an answer."
}

# Set $kind to control or hypervisor. Ask only if install.ask allows it and there is a choice.
choose_role() {
    kind=${PROFILES##* }
    has_word "$ASK" role && [ "$kind" != "$PROFILES" ] || return 0
    choose 'Which role should this server have?' 2 \
        'control: the services of the site' 'hypervisor: VMs only'
    [ "$choice" -eq 2 ] || kind=control
    [ "$choice" -eq 1 ] || kind=hypervisor
}

# Set $host_name. The default is the role, followed by the end of the first NIC's MAC address.
choose_host_name() {
    read -r _ nic_mac <"$W/fixed" || read -r _ nic_mac <"$W/cards" || nic_mac=00:00:00:00:00:00
    host_name=$kind-$(printf '%s' "$nic_mac" | cut -d: -f4-6 | sed 's/://g')
    has_word "$ASK" hostname || return 0
    host_default=$host_name
    print_dialog ''
    while :; do
        ask "Host name (without .$DOMAIN)" "$host_default"
        host_name=$reply
        if has_word "$NODES" "$host_name"; then
            print_dialog "$host_name is in site.yml, but this server does not match it."
            print_dialog "(To install it as $host_name anyway, restart with the kernel argument b2ct.node=$host_name.)"
            continue
        fi
        case $host_name in
        '' | -* | *- | *[!a-z0-9-]*) ;;
        *[!0-9]*) [ "${#host_name}" -gt 63 ] || return 0 ;;
        esac
        print_dialog 'Use lower-case letters, digits and inner hyphens: 63 characters at most, and not digits alone.'
    done
}

# Set $eligible to the disks that can be installed on, and $suggested_disk to the default answer. A disk
# that other servers may be using is never the default: only a person can know that it is free.
find_eligible() {
    list_disks
    eligible=''
    unshared_disks=''
    suggested_disk=''
    rule_hits=''
    for candidate in $disks; do
        read_disk "$candidate"
        [ -z "$d_refusal" ] || continue
        [ $((d_bytes / 1048576)) -ge "$DISK_NEED_MIB" ] || continue
        eligible="$eligible${eligible:+ }$candidate"
        [ -z "$d_shared" ] || continue
        unshared_disks="$unshared_disks${unshared_disks:+ }$candidate"
        [ "$DISK_KIND" = rule ] && disk_fits_rule && rule_hits="$rule_hits${rule_hits:+ }$candidate"
    done
    if [ -z "$eligible" ]; then
        describe_disks
        format_size $((DISK_NEED_MIB * 1048576))
        stop "No disk of this server is suitable; $readable_size are needed." \
            "It has:${disk_lines:- none}" ${disk_advice:+"$disk_advice"}
    fi
    no_default_reason='Several disks are possible'
    [ -n "$unshared_disks" ] || no_default_reason='Each disk of this server is removable or may be used by other servers'
    for suggested in "$rule_hits" "$unshared_disks"; do
        case $suggested in '' | *' '*) ;; *) suggested_disk=$suggested ;; esac
    done
}

# Print the warning for a disk that read_disk has found to be shared or removable.
risk_text() {
    case $d_risk in
    Other*) printf 'OTHER SERVERS MAY USE IT: %s' "$d_shared" ;;
    *) printf '%s: %s' "$d_risk" "$d_shared" ;;
    esac
}

# Set $chosen_disk, by asking if install.ask allows it. Stop if that disk must not be erased.
choose_disk() {
    find_eligible
    if has_word "$ASK" disk; then
        disk_default=''
        disk_number=0
        set --
        for candidate in $eligible; do
            disk_number=$((disk_number + 1))
            read_disk "$candidate"
            examine_disk "$candidate"
            [ -z "$d_shared" ] || content_text="$content_text [$(risk_text)]"
            set -- "$@" "$candidate: $d_model, serial $d_serial, $d_size; on it: $content_text"
            [ "$candidate" != "$suggested_disk" ] || disk_default=$disk_number
        done
        choose 'Disk to install on:' "${disk_default:-none}" "$@" ||
            stop "$no_default_reason, and nobody chose one."
        disk_number=0
        for candidate in $eligible; do
            disk_number=$((disk_number + 1))
            [ "$disk_number" -ne "$choice" ] || chosen_disk=$candidate
        done
    else
        [ -n "$suggested_disk" ] || {
            describe_disks
            stop "$no_default_reason, and install.ask does not allow asking which one to use." \
                "This server has:$disk_lines"
        }
        chosen_disk=$suggested_disk
    fi
    check_boot_disks "$chosen_disk"
    refuse_second_group
    refuse_spanning_group
    read_disk "$chosen_disk"
    examine_disk "$chosen_disk"
    refuse_misplaced
    refuse_kept
}

# Show what will be installed, and ask for consent. Without a typed yes no data is erased. Status 1: the
# questions start again.
last_screen() {
    print_dialog ''
    print_dialog '================================================================'
    print_dialog "Install $host_name.$DOMAIN as $kind, on network $NET_NAME through NIC $install_nic"
    if [ "$method" = static ]; then
        print_dialog "with address $address, gateway ${gateway:-none}, name servers $dns"
    else
        print_dialog "with an address given by the network ($method)"
    fi
    if [ "$content" = blank ]; then
        print_dialog "on disk $chosen_disk, which is blank:"
    else
        print_dialog "AND ERASE DISK $chosen_disk:"
    fi
    print_dialog "    model $d_model, serial $d_serial, $d_size"
    print_dialog "    on it now: $content_text"
    [ -z "$d_shared" ] || print_dialog "    $(risk_text)"
    [ "$same_medium" = no ] || print_dialog '    This installer has already installed it. To boot it, remove the USB key or ISO and restart.'
    warn_of_old_mirror print_dialog "$chosen_disk"
    print_dialog '================================================================'
    if [ "$content" = blank ] && [ -z "$d_shared" ]; then
        flush_input
        ask 'Install? (yes, or no to begin again)' yes
        [ "$reply" = yes ]
        return
    fi
    ask_consent 'Type yes to ERASE this disk, anything else to begin again: ' "$ASK_TIMEOUT" ||
        stop "Nobody agreed to erase disk $chosen_disk." \
            "It is $d_model, serial $d_serial, $d_size." "On it: $content_text"
    log "consent to erase $chosen_disk: $reply"
    [ "$reply" = yes ]
}
