# --- Software RAID ----------------------------------------------------------------------------------
# The USB key's initrd assembles no array, so that those of other disks stay as they are. The image's
# mdadm.conf gives each new array the homehost by which the new system's initrd recognises it. $W/arrays has
# a line "NAME DEVICE" for each array of the installation.

# find_array NAME: set $md_device to the device of that array.
find_array() {
    md_device=$(sed -n "s/^$1 //p" "$W/arrays")
}

# Set $md_device to the first unused /dev/mdN.
find_free_array() {
    md_number=0
    while [ -e "$R/sys/block/md$md_number" ]; do md_number=$((md_number + 1)); done
    md_device=$R/dev/md$md_number
}

# assemble_array PARTITION...: start the array of $GROUP, also if it is degraded. Debian loads md with start_ro=1,
# so nothing is written to its members, and nothing is rebuilt, until something is written to the array.
assemble_array() {
    find_free_array
    mdadm --assemble --quiet --run "$md_device" "$@" && echo "$GROUP $md_device" >>"$W/arrays"
}

# create_array NAME LEVEL NUMBER OPTION...: create an array on the partition NUMBER of each of $members, with
# an empty place for each other disk of the group. Its device is $md_device.
create_array() {
    md_name=$1
    md_level=$2
    md_partition=$3
    shift 3
    md_count=0
    for member in $group_disks; do
        md_count=$((md_count + 1))
        partition=missing
        ! has_word "$members" "$member" || find_partition "$md_partition" "$member"
        set -- "$@" "$partition"
    done
    case $md_level,$all_blank in
    # Blank mirrors need no resync. Parity RAID does: it must be right for every block, and only the ends were read.
    1,yes | 10,yes) set -- --assume-clean "$@" ;;
    # Otherwise mdadm would create it degraded.
    5,*) set -- --force "$@" ;;
    esac
    find_free_array
    # Leave the resync to the new system: now it would only slow the installation down.
    echo 100 >"$R/proc/sys/dev/raid/speed_limit_max"
    mdadm --create "$md_device" --quiet --run --name="$md_name" --level="$md_level" --raid-devices="$md_count" "$@" ||
        fail "the array $md_name could not be created on $members"
    sed -i "/^$md_name /d" "$W/arrays"
    echo "$md_name $md_device" >>"$W/arrays"
}

# Make the arrays known to the new system.
configure_arrays() {
    [ -s "$W/arrays" ] || return 0
    sed -i '/^ARRAY /d' "$T/etc/mdadm/mdadm.conf"
    for GROUP in $VOLUME_GROUPS boot efi; do
        find_array "$GROUP"
        [ -e "$R/sys/block/${md_device##*/}/md" ] || continue
        md_uuid=$(mdadm --detail --export "$md_device" | sed -n 's/^MD_UUID=//p')
        [ -n "$md_uuid" ] || fail "the array $GROUP cannot be read"
        echo "ARRAY /dev/md/$GROUP UUID=$md_uuid" >>"$T/etc/mdadm/mdadm.conf"
    done
    GROUP=$SYSTEM_GROUP
    # The initrd starts degraded arrays only while it waits for the root file system. udev does not start one
    # that the initrd has left half assembled.
    units=$T/etc/systemd/system
    mkdir -p "$units/sysinit.target.wants"
    cat >"$units/b2ct-degraded-raid.timer" <<UNIT
[Unit]
Description=Wait for the missing disks of software RAIDs
DefaultDependencies=no

[Timer]
OnActiveSec=30
AccuracySec=1
UNIT
    cat >"$units/b2ct-degraded-raid.service" <<UNIT
[Unit]
Description=Start software RAIDs that lack a disk
DefaultDependencies=no

[Service]
Type=oneshot
ExecStart=-/usr/bin/udevadm settle
ExecStart=-/sbin/mdadm --incremental --run --scan
UNIT
    ln -sf ../b2ct-degraded-raid.timer "$units/sysinit.target.wants/" || fail 'the arrays could not be configured'
}

# grub-install cannot store a boot entry for an EFI system partition on an array. Replace those of an earlier
# installation, as it would, with one for each member.
add_boot_entries() {
    for entry in $(efibootmgr | sed -n 's/^Boot\([0-9A-F]\{4\}\)\*\{0,1\} *debian\([[:space:]].*\)\{0,1\}$/\1/p'); do
        efibootmgr --quiet --bootnum "$entry" --delete-bootnum
    done
    for member in $members; do
        efibootmgr --quiet --create --disk "$R/dev/$member" --part 2 --label debian --loader '\EFI\debian\shimx64.efi' ||
            log "the boot entry of $member cannot be stored in the firmware"
    done
}
