# Print what `b2ct disk replace` must know about the disks of a running node; change nothing.
# This is appended to the installers' own functions, which choose and check the disks.
# shellcheck shell=sh disable=SC2034,SC2154 # they share their variables
trap 'rm -rf "$W"' EXIT
medium_disks=''
kickstart_short=none

# Print the arguments as a tab-separated line.
row() {
    printf '%s\t' "$@"
    echo
}

# Replaces the installers' stop. select_disk has set $hits before it refuses a disk.
stop() {
    exit 1
}

# find_disk_users DISK: set $busy to why it is in use, other than by an array, and $held_by to the arrays that hold it.
find_disk_users() {
    busy=''
    held_by=''
    for folder in "$R/sys/block/$1" "$R/sys/block/$1/$1"*; do
        name=${folder##*/}
        [ -e "$folder" ] || continue
        for holder in "$folder"/holders/*; do
            case ${holder##*/} in
            '*') ;;
            md*) held_by="$held_by ${holder##*/}" ;;
            *) read_value "$holder/dm/name" && busy="${value:-${holder##*/}} lies on $name" ;;
            esac
        done
        ! grep -qs "^/dev/$name " "$R/proc/mounts" "$R/proc/swaps" || busy="$name is mounted, or swap"
        ! grep -qx "/dev/$name" "$W/open" || busy="a program has opened $name"
    done
}

# Print a row for each selector of site.yml, disk, LVM physical volume and mounted EFI system partition.
look() {
    # List the open devices: a VM can use a disk without an exclusive claim. These daemons only watch disks.
    for process in "$R"/proc/[0-9]*; do
        read_value "$process/comm"
        case $value in '' | multipathd | smartd | *udev*) ;; *) echo "$process/fd" ;; esac
    done | xargs -r sh -c 'find "$@" -maxdepth 1 -lname "/dev/*" -printf "%l\n"' find >"$W/open" 2>/dev/null

    for site_row in $DISK_ROWS; do
        use_row "$site_row"
        hits=$(
            trap 'echo "$hits"' EXIT
            select_disk
        )
        row selector "$GROUP" "$DISK_KIND" "$hits"
    done

    list_disks
    for listed_disk in $disks; do
        read_disk "$listed_disk"
        find_disk_users "$listed_disk"
        read_value "$R/sys/block/$listed_disk/queue/logical_block_size"
        row disk "$listed_disk" "$d_bytes" "${value:-512}" "$d_model" "$d_serial" "$d_refusal" "$d_shared" "$busy" "$held_by"
    done
    pvs --noheadings --options vg_name,pv_name 2>/dev/null | while read -r group device; do
        device=$(readlink -f "$device")
        row group "$group" "${device##*/}"
    done
    sed -n 's|^\(/dev/[^ ]*\) /boot/efi .*|\1|p' "$R/proc/mounts" 2>/dev/null | while read -r device; do
        device=$(readlink -m "$R$device")
        row efi "${device##*/}"
    done
}

# is_still_empty DISK PARTITION: whether a marked disk has no data. A run that was interrupted right after
# adding the disk leaves the mark on a member with data, and somebody may have used the disk since.
is_still_empty() {
    read_lvm "$R/dev/$2"
    [ -z "$array_uuid$lvm_group" ] && ! has_signature "$R/dev/$2" && ! has_foreign_partition "$1" "$1/$2"
}

# examine GROUP DISK: print a row that says what is on a disk that could join the group.
examine() {
    GROUP=$1
    list_disks
    examine_disk "$2"
    marked=$(sfdisk --dump "$R/dev/$2" 2>/dev/null | sed -n "s/ .*name=\"$REPLACING\".*//p")
    if [ -n "$marked" ] && is_still_empty "$2" "${marked##*/}"; then content=begun; fi
    row "$content" "$disk_keeps${other_keeps:+ $other_keeps}" "$content_text"
}
