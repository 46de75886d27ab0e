# --- Several disks: the members of a mirror, and further disks -------------------------------------
# Each volume group is on one disk or one RAID. All disks are chosen and checked before the first is
# changed. For a node with several disks, $DISK_ROWS has a comma-separated row for each selector of
# site.yml: see use_row.
DISK_ROWS=''
chosen_paths=''
kept_groups=''

# use_row ROW: set $GROUP, $RAID and the DISK_* variables from it, and $disk_key to its setting in site.yml.
use_row() {
    IFS=, read -r GROUP RAID DISK_ERASE DISK_NEED_MIB DISK_KEEPS DISK_COUNT DISK_KIND DISK_TYPE DISK_MIN DISK_MAX DISK_VALUE <<B2CT_ROW
$1
B2CT_ROW
    disk_key=disk
    [ "$GROUP" = "$SYSTEM_GROUP" ] || disk_key=disks.${GROUP#"$SYSTEM_GROUP"_}
}

# Choose all disks of a known node. Set $VOLUME_GROUPS (the system's group first) and $chosen_disks, and
# write a line "GROUP LEVEL DISK..." for each group to $W/groups.
select_disks() {
    if [ -z "$DISK_ROWS" ]; then
        select_disk
        use_one_disk
        return 0
    fi
    list_disks
    chosen_disks=''
    chosen_paths=''
    : >"$W/chosen"
    for row in $DISK_ROWS; do
        use_row "$row"
        [ "$DISK_KIND" != rule ] || continue
        select_disk
        add_disk_to_group
    done
    named_paths=$chosen_paths
    for row in $DISK_ROWS; do
        use_row "$row"
        [ "$DISK_KIND" != rule ] || select_by_rule
    done
    VOLUME_GROUPS=''
    for row in $DISK_ROWS; do
        use_row "$row"
        ! has_word "$VOLUME_GROUPS" "$GROUP" || continue
        VOLUME_GROUPS="$VOLUME_GROUPS${VOLUME_GROUPS:+ }$GROUP"
        # shellcheck disable=SC2046 # one word a disk
        echo "$GROUP" "$RAID" $(sed -n "s/^$GROUP [^ ]* \([^ ]*\).*/\1/p" "$W/chosen")
    done >"$W/groups"
    use_group "$SYSTEM_GROUP"
}

# Set the same results for a server that is installed on $chosen_disk alone.
use_one_disk() {
    VOLUME_GROUPS=$GROUP
    RAID=none
    chosen_disks=$chosen_disk
    group_disks=$chosen_disk
    echo "$GROUP none $chosen_disk" >"$W/groups"
}

# use_group NAME: make it the current volume group. Sets $GROUP, $RAID, $group_disks, its DISK_* settings,
# and $chosen_disk to its first disk.
use_group() {
    for row in $DISK_ROWS; do
        [ "${row%%,*}" != "$1" ] || use_row "$row"
    done
    GROUP=$1
    group_disks=$(sed -n "s/^$1 //p" "$W/groups")
    RAID=${group_disks%% *}
    group_disks=${group_disks#* }
    use_disk "${group_disks%% *}"
}

use_disk() {
    chosen_disk=$1
    read_disk "$1"
}

# Add $chosen_disk to the current group. Stop if another selector has chosen it, by any of its paths.
add_disk_to_group() {
    find_path_names "$chosen_disk"
    case $chosen_disk in v*) path_names=$chosen_disk ;; esac # see list_disks
    while read -r _ earlier_key earlier_paths; do
        has_word "$earlier_paths" "$chosen_disk" || continue
        stop "Disk $chosen_disk of $NODE is chosen twice: by $earlier_key and by $disk_key." \
            "It is $d_model, serial $d_serial, $d_size." \
            'Name each disk once in site.yml, or make the rules narrower, and rebuild the USB key or ISO.'
    done <"$W/chosen"
    echo "$GROUP $disk_key $path_names" >>"$W/chosen"
    chosen_disks="$chosen_disks${chosen_disks:+ }$chosen_disk"
    chosen_paths="$chosen_paths $path_names"
}

# Add the disks that match the current rule, among those that no other selector names. Stop unless there are
# exactly $DISK_COUNT.
select_by_rule() {
    set --
    for candidate in $disks; do
        read_disk "$candidate"
        if has_word "$named_paths" "$candidate" || [ -n "$d_shared" ] || ! disk_has_type_and_size; then continue; fi
        # The rule may be meant for a firmware RAID: then it must not select other disks instead.
        [ -z "$d_remedy" ] || stop "The rule of $disk_key of $NODE matches $candidate: $d_refusal." "$d_remedy"
        [ -n "$d_refusal" ] || set -- "$@" "$candidate"
    done
    if [ $# -ne "$DISK_COUNT" ]; then
        format_size "$DISK_MIN"
        selector_text="type $DISK_TYPE, at least $readable_size"
        format_size "$DISK_MAX"
        [ "$DISK_MAX" -eq 0 ] || selector_text="$selector_text, at most $readable_size"
        describe_disks
        stop "The rule of $disk_key of $NODE must match $DISK_COUNT, but matches $#${1:+: $*}." \
            "It is: $selector_text." "This server has:$disk_lines" \
            'If a disk is missing, look at its cable and its controller. Otherwise correct rule: or count:' \
            'in site.yml, or name the disks (by_id, by_path or serial), and rebuild the USB key or ISO.'
    fi
    for candidate; do
        use_disk "$candidate"
        check_disk_size
        add_disk_to_group
    done
}

# Stop the installation unless site.yml allows erasing every chosen disk.
guard_disks() {
    for guarded_group in $VOLUME_GROUPS; do
        use_group "$guarded_group"
        ! is_group_kept || continue
        for guarded_disk in $group_disks; do
            use_disk "$guarded_disk"
            if is_unfinished; then
                guard_unfinished
            else
                guard_disk
            fi
        done
    done
    use_group "$SYSTEM_GROUP"
}

# A default that keep.sh overrides: only a USB key with a system image marks unfinished installations this way.
is_unfinished() {
    return 1
}

# Whether the installation skips the current group, because it exists and keeps all its volumes
# ($DISK_KEEPS, only for Anaconda). On blank disks it is created. Any other content may be data: stop,
# whatever erase: says.
is_group_kept() {
    [ -n "${DISK_KEEPS-}" ] || return 1
    refuse_second_group
    states=''
    state_lines=''
    for guarded_disk in $group_disks; do
        use_disk "$guarded_disk"
        examine_disk "$chosen_disk"
        state=$content/$own_array
        for volume in $(echo "$DISK_KEEPS" | sed 's/+/ /g'); do
            [ "$content" = blank ] || has_word "$disk_keeps" "$volume" || state=other/
        done
        has_word "$states" "$state" || states="$states${states:+ }$state"
        state_lines="$state_lines
        $chosen_disk ($d_model, serial $d_serial): $content_text"
    done
    # shellcheck disable=SC2086 # one word a disk
    set -- $group_disks
    case $RAID/$states in
    *' '*) ;;
    */blank/) return 1 ;;
    none/own/ | "$RAID/own/$RAID,$#,"*)
        kept_groups="$kept_groups $GROUP"
        announce "the data stay on $group_disks: $disk_keeps"
        return 0
        ;;
    esac
    stop "site.yml keeps the volumes of $disk_key, but its disks are neither blank nor what site.yml describes." \
        "They are:$state_lines" \
        "To be kept, they must be the complete volume group $GROUP of site $SITE, with the same RAID level." \
        'If a partition was added beside that group, move its data elsewhere and delete only that partition.' \
        'A degraded RAID must be repaired first. b2ct deploy marks the volumes that have got keep: true since.' \
        'If nobody needs the data, fill the first and last MiB of these disks with zeros in a rescue system.'
}

# Set the placeholders for Anaconda's disks: @{disk:GROUP-NUMBER}, and @{disk:erased} for the list.
fill_in_disks() {
    erased_names=''
    chosen_disks=''
    for filled_group in $VOLUME_GROUPS; do
        use_group "$filled_group"
        if has_word "$kept_groups" "$GROUP"; then
            keep "old:$GROUP"
            examine_disk "$chosen_disk"
            echo "$GROUP ${own_array##*,}" >>"$W/staying"
            continue
        fi
        keep "new:$GROUP"
        member_number=0
        for filled_disk in $group_disks; do
            use_disk "$filled_disk"
            find_disk_name
            member_number=$((member_number + 1))
            fill_in "disk:$GROUP-$member_number" "$disk_name"
            erased_names="$erased_names${erased_names:+,}$disk_name"
        done
        chosen_disks="$chosen_disks $group_disks"
        # shellcheck disable=SC2046 # one word a volume
        echo "$GROUP" $(echo "$DISK_KEEPS" | sed 's/+/ /g') >>"$W/created"
        announce "$disk_key is on $group_disks"
    done
    fill_in disk:erased "$erased_names"
    use_group "$SYSTEM_GROUP"
}
