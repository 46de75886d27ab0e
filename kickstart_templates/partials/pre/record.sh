# --- Record an unknown server on the USB key ------------------------------------------------------
# A record is a JSON file below b2ct/servers on the USB key, from which `b2ct discover` adds the server to
# site.yml. The USB key may be pulled at any moment, so a record gets its final name only when it is
# complete.

# Print a text as a JSON string. (read_value has replaced the characters that are not printable.)
json() {
    printf '"%s"' "$(printf '%s' "$1" | sed 's/[\\"]/\\&/g')"
}

# List the server's fixed NICs in $W/fixed. That excludes USB adapters, which move between servers, and the
# virtual USB NICs of BMCs.
find_fixed_nics() {
    while read -r nic_name nic_mac; do
        case $nic_mac$(readlink -f "$R/sys/class/net/$nic_name/device") in
        */usb[0-9]*) ;;
        ??:??:??:??:??:??/*) printf '%s %s\n' "$nic_name" "$nic_mac" ;;
        esac
    done <"$W/cards" >"$W/fixed"
}

# Whether the NIC $1 can be the default. A BMC's USB NIC always has a link, but only to the BMC.
can_be_default_nic() {
    [ ! -s "$W/fixed" ] || grep "^$1 " "$W/fixed" >/dev/null
}

# Bring all NICs up, and wait up to 5 seconds for a link on one that can be the default.
bring_up_nics() {
    while read -r nic_name _; do
        ip link set dev "$nic_name" up >/dev/null 2>&1
    done <"$W/cards"
    for _ in 1 2 3 4 5; do
        while read -r nic_name _; do
            can_be_default_nic "$nic_name" && grep -qs 1 "$R/sys/class/net/$nic_name/carrier" && return 0
        done <"$W/cards"
        sleep 1
    done
}

# Set $bmc_address to the IP address of the BMC; empty if the installer has no ipmitool.
find_bmc_address() {
    bmc_address=''
    command -v ipmitool >/dev/null 2>&1 || return 0
    modprobe -a ipmi_si ipmi_devintf >/dev/null 2>&1
    bmc_address=$(ipmitool lan print 2>/dev/null | sed -n 's/^IP Address *: *\([0-9.]*\).*/\1/p')
    [ "$bmc_address" != 0.0.0.0 ] || bmc_address=''
}

# Print the fixed NICs as the elements of a JSON array.
print_nics_json() {
    separator=''
    while read -r nic_name nic_mac; do
        read_value "$R/sys/class/net/$nic_name/carrier"
        link=false
        [ "$value" != 1 ] || link=true
        read_value "$W/switch-$nic_name"
        switch=$value
        read_value "$W/port-$nic_name"
        printf '%s\n    {"name": %s, "mac": "%s", "link": %s, "switch": %s, "port": %s}' "$separator" \
            "$(json "$nic_name")" "$nic_mac" "$link" "$(json "$switch")" "$(json "$value")"
        separator=,
    done <"$W/fixed"
}

# Print the disks that can be installed on as the elements of a JSON array.
print_disks_json() {
    separator=''
    for candidate in $disks; do
        read_disk "$candidate"
        [ -z "$d_refusal" ] || continue
        by_path=''
        for path_link in "$R"/dev/disk/by-path/*; do
            [ "$(readlink -f "$path_link")" != "$R/dev/$candidate" ] || by_path=${by_path:-${path_link##*/}}
        done
        printf '%s\n    {"name": "%s", "type": "%s", "size": %s, "model": %s, "serial": %s, "by_path": %s, "shared": %s}' \
            "$separator" "$candidate" "$d_type" "$d_bytes" "$(json "$d_model")" "$(json "${d_serials%% *}")" \
            "$(json "$by_path")" "$(json "$d_shared")"
        separator=,
    done
}

# print_record NUMBER: print this server's record as JSON.
print_record() {
    printf '{\n  "b2ct_server": 1,\n  "number": %s,\n' "$1"
    printf '  "model": %s,\n  "serial": %s,\n' "$(json "$server_model")" "$(json "$server_serial")"
    read_value "$R/sys/class/dmi/id/bios_version"
    firmware="${value:+$value, }BIOS"
    [ ! -d "$R/sys/firmware/efi" ] || firmware="${value:+$value, }UEFI"
    printf '  "firmware": %s,\n' "$(json "$firmware")"
    processor=$(sed -n '/^model name/{s/[^:]*: *//p;q;}' "$R/proc/cpuinfo" 2>/dev/null)
    printf '  "processor": %s,\n' "$(json "$(printable "$processor")")"
    threads=$(grep -c '^processor' "$R/proc/cpuinfo" 2>/dev/null)
    memory_kib=$(sed -n 's/^MemTotal: *\([0-9]*\).*/\1/p' "$R/proc/meminfo" 2>/dev/null)
    printf '  "threads": %s,\n  "memory_mib": %s,\n  "board": "%s",\n' "${threads:-0}" \
        "$((${memory_kib:-0} / 1024))" "$bmc_address"
    printf '  "cards": [%s\n  ],\n  "disks": [%s\n  ]\n}\n' "$(print_nics_json)" "$(print_disks_json)"
}

# save_record MOUNT_POINT: write the record to the USB key, and set $number. A server that has a record
# there already, found by its MAC addresses, keeps its number.
save_record() {
    set -- "$1/b2ct/servers"
    mkdir -p "$1" || return 1
    name=$(sed -n '1{s/.* //;s/://gp;}' "$W/fixed")
    record=$1/${name:-serial-$(printf '%s' "$server_serial" | sed 's/[^A-Za-z0-9]//g')}.json
    number=''
    highest=0
    for old_record in "$1"/*.json; do
        [ -f "$old_record" ] || continue
        old_number=$(sed -n '/^  "number": [1-9]/{s/[^0-9]*\([0-9]\{1,6\}\).*/\1/p;q;}' "$old_record")
        [ "${old_number:-0}" -le "$highest" ] || highest=$old_number
        [ "$old_record" != "$record" ] || number=$old_number
        while read -r _ nic_mac; do
            if grep "\"mac\": \"$nic_mac\"" "$old_record" >/dev/null; then
                record=$old_record
                number=$old_number
            fi
        done <"$W/fixed"
    done
    number=${number:-$((highest + 1))}
    print_record "$number" >"$record.new" && [ "$(tail -n 1 "$record.new")" = '}' ] && sync &&
        mv -f "$record.new" "$record" && sync
}

# with_writable_volume LABEL COMMAND: mount that FAT volume read-write, or remount it if the installer has mounted it,
# and run COMMAND with the mount point. Status 1: there is no such volume, or it cannot be written to. It is
# read-only afterwards, as Debian's installer needs it.
with_writable_volume() {
    key_device=$(readlink -f "$R/dev/disk/by-label/$1") && [ -e "$key_device" ] || return 1
    blockdev --setrw "$key_device" 2>/dev/null
    mounted_at=$(sed -n "s|^${key_device#"$R"} \([^ ]*\) vfat .*|\1|p" "$R/proc/mounts" | sed -n 1p)
    if [ -n "$mounted_at" ]; then
        mount -o remount,rw "$R$mounted_at" && "$2" "$R$mounted_at"
        record_status=$?
        mount -o remount,ro "$R$mounted_at"
        return "$record_status"
    fi
    mkdir -p "$W/medium"
    record_status=1
    if mount -t vfat "$key_device" "$W/medium"; then
        "$2" "$W/medium"
        record_status=$?
        umount "$W/medium"
    fi
    blockdev --setro "$key_device" 2>/dev/null
    return "$record_status"
}

# Wait up to 10 seconds for the USB key. Debian's installer does not need it, and may get here before the
# kernel has found it.
wait_for_usb_key() {
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        for key_label in "$LABEL" OEMDRV; do
            [ ! -e "$R/dev/disk/by-label/$key_label" ] || return 0
        done
        sleep 1
    done
}

# Collect the server's NICs, disks and BMC address, and save them on the USB key if it is writable.
record_server() {
    wait_for_usb_key
    find_medium
    list_disks
    find_fixed_nics
    bring_up_nics
    listen_for_lldp
    find_bmc_address
    if with_writable_volume "$LABEL" save_record || with_writable_volume OEMDRV save_record; then
        announce "recorded as $number on the USB key: switch it off and run 'b2ct discover', or go on here"
        return 0
    fi 2>>"$W/log"
    describe_server
    announce 'this server could not be recorded: the USB key or ISO is not writable' "$server_description"
}
