# --- Existing software RAID on the disks ----------------------------------------------------------
# An array is read from its members, because assembling it could start a rebuild before anybody has
# consented to a change. The offsets are those of struct mdp_superblock_1 (linux/raid/md_p.h); with
# metadata 1.2 it begins at byte 4096.
members_listed=no

# print_bytes FILE OFFSET COUNT: print each byte as a number.
print_bytes() {
    if command -v od >/dev/null 2>&1; then
        dd if="$1" bs=1 skip="$2" count="$3" 2>/dev/null | od -An -v -tu1
        return 0
    fi
    byte_offset=$2
    while [ "$byte_offset" -lt $(($2 + $3)) ]; do
        # The dot keeps a line feed, and stands alone after a zero byte.
        { byte=$(dd if="$1" bs=1 skip="$byte_offset" count=1 && echo .); } 2>/dev/null
        byte=${byte%.}
        printf '%d ' $(($(printf '%d' "'$byte") & 255))
        byte_offset=$((byte_offset + 1))
    done
}

# read_le32 FILE OFFSET: set $value to the 32-bit little-endian number at that offset.
read_le32() {
    # shellcheck disable=SC2046 # one word a byte
    set -- $(print_bytes "$1" "$2" 4) 0 0 0 0
    value=$(($1 + $2 * 256 + $3 * 65536 + $4 * 16777216))
}

# print_array_uuid DEVICE: print the UUID of the array that it is a member of. Status 1: it has no such superblock.
print_array_uuid() {
    case $(dd if="$1" bs=8 skip=512 count=1 2>/dev/null | sha256sum) in
    975c560fc64f92d84ab7d5cf6f02ab941d1d6b9168210b70c5cbcbf4a45469c2*) ;; # the magic number, and version 1
    *) return 1 ;;
    esac
    # shellcheck disable=SC2046 # one word a byte
    printf '%02x' $(print_bytes "$1" 4112 16)
}

# Write a line "UUID EVENTS ROLE DATA_OFFSET DEVICE" to $W/members for each array member on the server's disks.
list_members() {
    [ "$members_listed" = no ] || return 0
    members_listed=yes
    # In a subshell, because the callers are in loops over disks and partitions.
    (
        for candidate in $disks; do
            find_partitions "$candidate"
            for part_path in "$candidate" $partitions; do
                member=$R/dev/${part_path##*/}
                line=$(print_array_uuid "$member") || continue
                read_le32 "$member" 4104
                [ $((value & 2)) -eq 0 ] || continue # it is being rebuilt
                read_le32 "$member" 4296
                line="$line $value"
                read_le32 "$member" 4256
                read_le32 "$member" $((4352 + value * 2))
                [ $((value & 65535)) -lt 65280 ] || continue # a spare, or faulty
                line="$line $((value & 65535))"
                read_le32 "$member" 4224
                printf '%s\n' "$line $value $member"
            done
        done
    ) >"$W/members"
}

# array_sector NUMBER: print that sector of the array $array_uuid. Status 1: no up-to-date member has it.
# The layouts are mdadm's defaults: left-symmetric for RAID 5 and 6, two near copies for RAID 10.
array_sector() {
    chunk=$(($1 / array_chunk))
    case $array_level/$array_layout in
    1/*) places='' ;;
    0/*) places=$chunk ;;
    10/258) places="$((chunk * 2)) $((chunk * 2 + 1))" ;;
    5/2 | 6/2)
        data_disks=$((array_disks + 4 - array_level))
        [ "$data_disks" -gt 0 ] || return 1
        stripe=$((chunk / data_disks))
        first_role=$((array_level - 5 + array_disks - stripe % array_disks))
        places=$((stripe * array_disks + (first_role + chunk % data_disks) % array_disks))
        ;;
    *) return 1 ;;
    esac
    while read -r member_uuid member_events member_role member_offset member_device; do
        [ "$member_uuid" = "$array_uuid" ] || continue
        # The kernel, too, accepts a member that has missed one event.
        [ $((member_events + 1)) -ge "$array_events" ] || continue
        for place in ${places:-$((chunk * array_disks + member_role))}; do
            [ $((place % array_disks)) -eq "$member_role" ] || continue
            stripe=$((place / array_disks))
            dd if="$member_device" bs=512 skip=$((member_offset + stripe * array_chunk + $1 % array_chunk)) \
                count=1 2>/dev/null && return 0
        done
    done <"$W/members"
    return 1
}

# read_array DEVICE: like read_lvm, for the volume group on the array that DEVICE is a member of. Also sets
# $array_uuid, $array_level and $array_disks (how many it should have). Status 1: DEVICE is not a member.
read_array() {
    lvm_disks=''
    lvm_id=''
    array_uuid=$(print_array_uuid "$1") || return 1
    read_le32 "$1" 4168
    array_level=$value
    read_le32 "$1" 4172
    array_layout=$value
    read_le32 "$1" 4184
    array_chunk=$((value > 0 ? value : 1))
    read_le32 "$1" 4188
    array_disks=$value
    list_members
    array_events=$(sed -n "s/^$array_uuid \([0-9]*\).*/\1/p" "$W/members" | sort -n | tail -n 1)
    lvm_group=''
    lvm_tags=''
    read_array_lvm && return 0
    # The array's name shows whether b2ct created it.
    ! dd if="$1" bs=32 skip=129 count=1 2>/dev/null | grep b2ct >/dev/null || lvm_group=unreadable
}

# Read the LVM metadata on the current array into the $lvm_* variables. The label is in sector 1. Sector 8
# points to the current text in the ring buffer that follows it. Status 1: a sector cannot be read.
read_array_lvm() {
    [ "$array_disks" -gt 0 ] && array_sector 1 >"$W/sector" || return 1
    grep LABELONE "$W/sector" >/dev/null || return 0
    array_sector 8 >"$W/sector" || return 1
    read_le32 "$W/sector" 32
    ring_sectors=$((value / 512 - 1))
    [ "$ring_sectors" -gt 0 ] || return 1
    read_le32 "$W/sector" 40
    for text_sector in 0 1 2 3 4 5 6 7; do
        array_sector $((9 + (value / 512 - 1 + text_sector) % ring_sectors)) || return 1
    done >"$W/sector"
    parse_lvm_metadata
}

# Set $lvm_group, $lvm_id, $lvm_tags and $lvm_disks from the metadata text in $W/sector.
parse_lvm_metadata() {
    sed '/^logical_volumes/,$d; /^contents/,$d' "$W/sector" >"$W/lvm"
    lvm_group=$(sed -n '1s/^\([A-Za-z0-9_.+-]*\) {.*/\1/p' "$W/lvm")
    lvm_group=${lvm_group:-unreadable}
    lvm_id=$(sed -n '/^id *=/{s/[^"]*"\([^"]*\)".*/\1/p;q;}' "$W/lvm")
    lvm_tags=$(sed -n '/^physical_volumes/q; s/^tags *= *\[\(.*\)\]/\1/p' "$W/lvm" | sed 's/[",]//g')
    lvm_disks=$(grep -c '^pv[0-9]* {' "$W/lvm") || :
}

# Stop the arrays that the installer has assembled from the chosen disks: they keep them busy.
stop_arrays() {
    for candidate in ${chosen_disks-}; do
        for holder in "$R/sys/block/$candidate"/holders/md* "$R/sys/block/$candidate/$candidate"*/holders/md*; do
            [ ! -e "$holder" ] || release_device "${holder##*/}" >>"$W/log" 2>&1 ||
                stop "Disk $candidate belongs to the old RAID ${holder##*/}, which is in use and cannot be stopped." \
                    "$(tail -n 1 "$W/log")" 'Restart the server, and install again.'
        done
    done
}

# release_device NAME: stop an array or device-mapper device, after the devices stacked on it.
release_device() {
    for upper_device in "$R/sys/block/$1"/holders/* "$R/sys/block/$1/$1"*/holders/*; do
        [ ! -e "$upper_device" ] || release_device "${upper_device##*/}" || return 1
    done
    case $1 in
    md*) mdadm --stop "$R/dev/$1" ;;
    *) read_value "$R/sys/block/$1/dm/name" && dmsetup remove --noudevsync "$value" ;;
    esac
}
