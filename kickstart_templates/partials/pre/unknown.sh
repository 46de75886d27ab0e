# --- The steps of %pre on a server that is not in site.yml ----------------------------------------

# Record the server, ask for its settings, and write its kickstart fragments and files.
prepare_unknown() {
    NODE=''
    record_server
    run_dialog
    chosen_disks=$chosen_disk stop_arrays
    NODE=$host_name
    fill_in_server
    fill_in hostname "$host_name"
    fill_in card "$install_nic"
    fill_in mac "$install_mac"
    fill_in address "$address"
    fill_in gateway "$gateway"
    fill_in dns "$dns"
    fill_in dns1 "${dns%%,*}"
    fill_in dns_list "$(printf '%s\n' "$dns" | sed 's/,/;/g');"
    keep "$method"
    if [ -n "$gateway" ]; then keep gateway; else keep nogateway; fi
    profile_files "$kind"
    check_fragments
    print_dialog "Installing $host_name on $chosen_disk."
}
