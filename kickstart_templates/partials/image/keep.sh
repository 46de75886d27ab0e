# --- Volumes that keep their data (keep: true in site.yml) -------------------------------------------
# If a disk or RAID has such a volume, its partitions and its volume group stay. LVM changes a group
# atomically, so a power cut leaves the old state or the new one. The tags say what may be removed:
#   group:  b2ct-unfinished   an installation has begun, and has not ended
#           b2ct-keep-VOLUME  no medium may erase this volume (see refuse_kept)
#   volume: b2ct-new          created by an installation that has not copied the system yet: it holds no data
UNFINISHED=b2ct-unfinished
NEW=b2ct-new
# LVM would complain about the open consoles, among its real errors.
export LVM_SUPPRESS_FD_WARNINGS=1

# This overrides refuse_kept of content.sh, which stops installers that erase the whole disk. Here
# check_volumes looks at each volume instead; blank disks are noted so that it need not read them again.
blank_disks=''
refuse_kept() {
    [ "$content" != blank ] || blank_disks="$blank_disks $chosen_disk"
}

# Set $volumes to the file that lists the current group's volumes, and $to_keep to those with keep: true.
read_to_keep() {
    volumes=$W/volumes
    [ "$GROUP" = "$SYSTEM_GROUP" ] || volumes=$W/volumes.$GROUP
    to_keep=''
    while read -r volume _ _ _ keep; do
        [ -z "$keep" ] || to_keep="$to_keep${to_keep:+ }$volume"
    done <"$volumes"
}

# Find the current volume group on the chosen disk, and set $group_part (its partition), $group_tags and
# $group_layout. $unreadable describes an encrypted or damaged partition that could hold it.
find_group() {
    group_part=''
    group_tags=''
    unreadable=''
    find_partitions "$chosen_disk"
    for part_path in "$chosen_disk" $partitions; do
        read_lvm "$R/dev/${part_path##*/}"
        describe_file_system "$R/dev/${part_path##*/}"
        if [ "$lvm_group" = "$GROUP" ]; then
            group_part=$part_path
            group_tags=$lvm_tags
            group_layout='one disk'
            [ -z "$array_uuid" ] || group_layout="RAID $array_level of $array_disks disks"
            [ -z "$to_keep" ] || refuse_several_disks
        elif [ "${fs_text%% *}" = crypto_LUKS ]; then
            unreadable="${part_path##*/} is encrypted"
        elif [ "$lvm_group" = unreadable ] || grep -qsx "PARTNAME=$GROUP" "$R/sys/block/$part_path/uevent"; then
            unreadable="${part_path##*/} is damaged: LVM cannot read its volume group"
        fi
    done
}

# Whether an installation on the chosen disk was interrupted, for example by a power cut; sets $marked_part
# to its partition. It may be repeated whatever erase: in site.yml says, because it was allowed before.
is_unfinished() {
    read_to_keep
    find_group
    marked_part=$group_part
    ! has_word "$group_tags" "$UNFINISHED" || return 0
    find_partitions "$chosen_disk"
    for marked_part in $partitions; do
        ! is_unused_partition "$marked_part" || return 0
    done
    return 1
}

# Whether the partition $1 is named $UNFINISHED and is still unused. While it has this name, the installer
# has put no volume on it, but somebody else may have used it since.
is_unused_partition() (
    grep -qsx "PARTNAME=$UNFINISHED" "$R/sys/block/$1/uevent" || exit 1
    read_lvm "$R/dev/${1##*/}"
    has_word "$GROUP unreadable" "${lvm_group:-unreadable}" || exit 1
    describe_file_system "$R/dev/${1##*/}"
    case $fs_text in
    LVM2_member) ;;
    linux_raid_member*) [ "${fs_label##*:}" = "$GROUP" ] ;;
    *) ! has_signature "$R/dev/${1##*/}" ;;
    esac
)

# Check a disk with an interrupted installation, whose consent covers only what it wrote. Call this after
# is_unfinished.
guard_unfinished() {
    if has_foreign_partition "$chosen_disk" "$marked_part"; then
        guard_disk
        return 0
    fi
    refuse_second_group
    examine_disk "$chosen_disk"
    refuse_misplaced
    [ -n "$group_part" ] || return 0
    read_lvm "$R/dev/${group_part##*/}"
    own_group_disks=${lvm_disks-}
    refuse_extended_group
}

# Install a unit that removes the "unfinished" tag at first boot. The server may boot from its disk although
# the last step did not run. From then on it can hold data, and no installer may treat it as unfinished.
finish_at_first_start() {
    units=$T/etc/systemd/system
    mkdir -p "$units/sysinit.target.wants"
    cat >"$units/b2ct-finish.service" <<UNIT
[Unit]
Description=End the mark of an unfinished installation
DefaultDependencies=no
After=local-fs.target
Before=sysinit.target

[Service]
Type=oneshot
# If a disk is missing, LVM changes the other groups and fails, so the unit runs again at the next boot.
ExecCondition=/usr/sbin/vgchange --deltag $UNFINISHED $VOLUME_GROUPS
ExecStart=/usr/bin/rm /etc/systemd/system/sysinit.target.wants/b2ct-finish.service
UNIT
    ln -sf ../b2ct-finish.service "$units/sysinit.target.wants/" || fail 'the first start could not be prepared'
}

# Stop if volumes to keep could be anywhere on the disk but in b2ct's volume group: only there can they be kept.
refuse_other_content() {
    [ -n "$to_keep" ] && ! is_unfinished && [ -z "$unreadable" ] || return 0
    examine_disk "$chosen_disk"
    [ "$content" = other ] || return 0
    # Beside the volume group of another site, there may be only its boot partitions.
    if [ -n "$group_part" ] && ! has_foreign_partition "$chosen_disk" "$group_part"; then return 0; fi
    stop "site.yml keeps $to_keep on $host_name, but b2ct can keep volumes only in its volume group $GROUP." \
        "The disk is $chosen_disk: $d_model, serial $d_serial, $d_size." "On it: $content_text" \
        'If a partition was added beside that group, move its data elsewhere and delete only that partition. Otherwise:' \
        'Save the data that you need, and zero the first and last MiB of the disk in a rescue system.' \
        'Or, if nobody needs them, install once without keep: true.'
}

# refuse_volume LINE...: stop because of a volume group that cannot be used as it is.
refuse_volume() {
    [ ! -s "$W/error" ] || set -- "$@" "The error was: $(one_line "$W/error")"
    stop "$@" "The disk is $chosen_disk: $d_model, serial $d_serial, $d_size."
}

# Check all disks before the first is changed, and save in $W/plan.GROUP what stays on them, for load_group_plan.
check_disks() {
    : >"$W/arrays"
    for GROUP in $VOLUME_GROUPS; do
        read_to_keep
        [ -n "$to_keep" ] || continue
        use_group "$GROUP"
        for member in $group_disks; do
            use_disk "$member"
            refuse_other_content
        done
    done
    [ "$known" = no ] || guard_disks
    all_kept=''
    replaced_disks=''
    for group in $VOLUME_GROUPS; do
        use_group "$group"
        read_to_keep
        check_volumes
        all_kept="$all_kept${all_kept:+${kept:+ }}$kept"
        [ -n "$kept" ] || replaced_disks="$replaced_disks $members"
        printf '%s\n' "$RAID $group_disks" "$all_blank $members" "$kept" "$volumes_to_grow" "${group_tags-}" >"$W/plan.$GROUP"
    done
    chosen_disks=$replaced_disks stop_arrays
}

# load_group_plan NAME: make it the current volume group, and load what check_volumes has found out about it.
load_group_plan() {
    GROUP=$1
    {
        read -r RAID group_disks && read -r all_blank members && read -r kept && read -r volumes_to_grow && read -r group_tags
    } <"$W/plan.$GROUP"
    chosen_disk=${members%% *}
    read_to_keep
    find_group_number
}

# Look for the current group on all its disks. Sets $group_partitions to the partitions that have it, $all_blank to
# whether all disks are blank, and $unreadable_disk to a disk that cannot be read. The rest is as after find_group.
find_group_partitions() {
    group_partitions=''
    unreadable_disk=''
    all_blank=yes
    for member in $group_disks; do
        ! has_word "$blank_disks" "$member" || continue
        all_blank=no
        chosen_disk=$member
        is_unfinished || [ -z "$unreadable" ] || unreadable_disk=$member
        [ -z "$group_part" ] || group_partitions="$group_partitions $group_part"
    done
    # shellcheck disable=SC2086 # one word a disk or partition
    set -- $group_partitions $unreadable_disk
    [ $# -eq 0 ] || { use_disk "${1%/*}" && find_group; }
}

# Activate the volume group that find_group_partitions has found, and list its volumes in $W/found.GROUP.
activate_group() {
    if [ "$group_layout" != 'one disk' ]; then
        set --
        for part_path in $group_partitions; do set -- "$@" "$R/dev/${part_path##*/}"; done
        assemble_array "$@" || return 1
    fi
    vgck "$GROUP" && vgchange -q -ay "$GROUP" &&
        lvs --noheadings --units m --nosuffix -o lv_name,lv_size,lv_tags "$GROUP" >"$W/found.$GROUP"
}

# Set $kept to the volumes of the current group that stay, and $members to the disks it is installed on.
# Stop before the first change if a volume cannot be kept, or if one that somebody may need would be
# removed.
check_volumes() {
    kept=''
    volumes_to_grow=''
    members=$group_disks
    : >"$W/error"
    find_group_partitions
    if [ -z "$group_partitions" ]; then
        [ -z "$to_keep" ] || [ -z "$unreadable_disk" ] ||
            refuse_volume "Partition $unreadable. It may have volumes that site.yml keeps: $to_keep." \
                'Repair it, or erase it (wipefs --all) in a rescue system if nobody needs its data.'
        return 0
    fi
    lvm_tags=$group_tags
    read_kept
    # The role that was chosen for an unknown server may not be the one that it had.
    [ "$known" = yes ] || kept_names="$kept_names${kept_names:+ }$KEPT_BY_SITE"
    [ -n "$to_keep$kept_names" ] || return 0
    configure_lvm
    activate_group 2>"$W/error" ||
        refuse_volume "The volume group $GROUP is damaged." 'Repair it in a rescue system, and install again.'
    : >"$W/error"
    needed_mib=0
    while read -r volume mib tags; do
        mib=${mib%.*}
        find_volume_settings "$volume"
        case ,$tags, in *,"$NEW",*) continue ;; esac
        if has_word "$to_keep" "$volume"; then
            check_kept
            kept="$kept${kept:+ }$volume"
        elif has_word "$kept_names" "$volume" && [ -z "$wanted_size" ] && grep -q "^$volume " "$W"/volumes*; then
            refuse_volume "Volume $volume has data to keep in $GROUP, but site.yml puts it on another disk." \
                'b2ct does not move data. Correct its disk: in site.yml, and rebuild the USB key or ISO.'
        elif has_word "$kept_names" "$volume"; then
            refuse_volume "Volume $volume has data to keep, but site.yml has no keep: true for it on $host_name." \
                'Add it to site.yml, and rebuild the USB key or ISO. If nobody needs the data, run this on the server' \
                "or in a rescue system: vgchange --deltag b2ct-keep-$volume $GROUP; lvremove $GROUP/$volume"
        elif [ -z "$wanted_size" ] && [ -n "$to_keep" ]; then
            [ "$(blkid -p -s TYPE -o value "$R/dev/$GROUP/$volume")" = swap ] ||
                refuse_volume "Volume $volume may have data, but site.yml has no such volume for $host_name." \
                    'Add it to site.yml, with keep: true if its data are needed, and rebuild the USB key or ISO.' \
                    "Or remove it, on the server or in a rescue system: lvremove $GROUP/$volume"
        fi
    done <"$W/found.$GROUP"
    [ -n "$kept" ] || return 0
    check_members
    [ "$GROUP" != "$SYSTEM_GROUP" ] || check_partitions
    check_group_size
}

# find_volume_settings VOLUME: set $wanted_size and $wanted_format from site.yml; both are empty if it has no such volume.
find_volume_settings() {
    wanted_size=''
    wanted_format=''
    while read -r wanted_name size format _; do
        [ "$wanted_name" != "$1" ] || { wanted_size=$size && wanted_format=$format; }
    done <"$volumes"
}

# Stop unless $volume, of $mib MiB, can be kept, and add its size to $needed_mib. The test mount skips the
# journal, because replaying it would change the volume.
check_kept() {
    device=$R/dev/$GROUP/$volume
    found=$(blkid -p -s TYPE -o value "$device" 2>"$W/error")
    [ "$found" = "$wanted_format" ] ||
        refuse_volume "Volume $volume has ${found:-no file system that blkid knows}, but site.yml says $wanted_format." \
            "Its data are kept. Correct filesystem: in site.yml (it is ext4 if empty), and rebuild the USB key or ISO."
    mkdir -p "$W/mounted"
    mount -t "$found" -o ro,norecovery "$device" "$W/mounted" 2>"$W/error" ||
        refuse_volume "The file system of volume $volume cannot be mounted." \
            "Its data are kept. Repair it in a rescue system (fsck.$found), and install again."
    umount "$W/mounted"
    case $wanted_size in
    -L*)
        wanted_mib=${wanted_size#-L}
        wanted_mib=${wanted_mib%m}
        [ "$mib" -le "$wanted_mib" ] ||
            refuse_volume "Volume $volume has $mib MiB, but site.yml says $wanted_mib MiB. It cannot be made smaller." \
                "Write  size: ${mib}MiB  in site.yml, and rebuild the USB key or ISO."
        [ "$mib" -eq "$wanted_mib" ] || volumes_to_grow="$volumes_to_grow $volume"
        mib=$wanted_mib
        ;;
    esac
    needed_mib=$((needed_mib + mib))
}

# Stop unless the group's layout on its disks matches site.yml. A RAID may lack disks if blank ones replace them.
check_members() {
    : >"$W/error"
    # shellcheck disable=SC2086 # one word a disk
    set -- $group_disks
    layout='one disk'
    [ "$RAID" = none ] || layout="RAID $RAID of $# disks"
    [ "$group_layout" = "$layout" ] ||
        refuse_volume "The volumes $kept lie on $group_layout, but this installer would install $layout." \
            'Their data are kept. Describe the disks in site.yml as they are, and rebuild the USB key or ISO.' \
            'Or save the data elsewhere, and zero the first and last MiB of each disk in a rescue system.'
    [ "$RAID" != none ] || return 0
    find_array "$GROUP"
    members=''
    for member; do
        for part_path in $group_partitions; do
            [ "${part_path%/*}" != "$member" ] || [ ! -e "$R/sys/block/${md_device##*/}/md/dev-${part_path##*/}" ] ||
                members="$members${members:+ }$member"
        done
        ! has_word "$members" "$member" || continue
        use_disk "$member"
        has_word "$blank_disks" "$member" ||
            refuse_volume "The RAID with $kept runs without $member, but that disk is not blank." \
                'Replace it with a blank disk.'
        announce "the RAID of $GROUP stays degraded; take $member in later: b2ct disk replace $SITE $host_name"
    done
}

# Stop unless the system's partitions are large enough, and right for this firmware.
check_partitions() {
    firmware=BIOS
    first_type=$BIOS_BOOT
    [ ! -d "$R/sys/firmware/efi" ] || firmware=UEFI
    [ "$firmware/$RAID" != UEFI/none ] || first_type=C12A7328-F81F-11D2-BA4B-00A0C93EC93B
    find_group_number
    for part_path in $group_partitions; do
        member=${part_path%/*}
        read_value "$R/sys/block/$part_path/partition"
        {
            [ "$value" = "$group_number" ] && find_partition $((group_number - 1)) "$member" &&
                read_value "$R/sys/block/$member/${partition##*/}/size" && [ $((value / 2048)) -ge $((BOOT_MIB / 2)) ] &&
                [ "$(sfdisk --part-type "$R/dev/$member" 1)" = "$first_type" ] &&
                # The initrd would not assemble an array that another installer has made.
                { [ "$RAID" = none ] || mdadm --detail --export "$md_device" | grep -qx "MD_NAME=b2ct:$GROUP"; }
        } || refuse_volume "The partitions of the disk do not fit, so that $kept cannot be kept. This server starts with $firmware." \
            'If it was installed with the other firmware mode (UEFI or BIOS), choose that one in its setup.' \
            'Otherwise save the data, and zero the first and last MiB of the disk in a rescue system.'
    done
}

# Stop unless the volume group is large enough for the kept and the new volumes.
check_group_size() {
    while read -r volume size _ folder _; do
        ! has_word "$kept" "$volume" || continue
        # What `b2ct check` demands for a volume that takes the rest.
        case $size,$folder in
        -L*) size=${size#-L} && size=${size%m} ;;
        *,/) size=4096 ;;
        *) size=1024 ;;
        esac
        needed_mib=$((needed_mib + size))
    done <"$volumes"
    group_mib=$(vgs --noheadings --units m --nosuffix -o vg_size "$GROUP" | sed 's/ //g; s/\..*//')
    [ "$group_mib" -ge "$needed_mib" ] ||
        refuse_volume "The volumes need $needed_mib MiB, but the volume group $GROUP has $group_mib MiB." \
            "The volumes $kept keep their size. Make others smaller in site.yml, and rebuild the USB key or ISO."
    announce "the data stay on: $kept"
}

# Remove all volumes that are not kept. The first change to the disk tags the group as unfinished.
empty_group() {
    set -- --addtag "$UNFINISHED"
    for tag in $group_tags; do
        case $tag in
        "$UNFINISHED") ;;
        b2ct-keep-*) has_word "$kept" "${tag#b2ct-keep-}" || set -- "$@" --deltag "$tag" ;;
        b2ct-*) set -- "$@" --deltag "$tag" ;;
        esac
    done
    for volume in $kept; do set -- "$@" --addtag "b2ct-keep-$volume"; done
    vgchange -q "$@" "$GROUP" || fail "the volume group $GROUP could not be changed"
    while read -r volume _; do
        has_word "$kept" "$volume" || lvremove -q -y "$GROUP/$volume" || fail "volume $volume could not be removed"
    done <"$W/found.$GROUP"
}

# extend_volume NAME SIZE FORMAT: grow a kept volume to its size in site.yml. The file system is always
# extended, because the power may have failed between the two steps of an earlier attempt.
extend_volume() {
    case $2 in
    -L*) ! has_word "$volumes_to_grow" "$1" || lvextend -q "$2" "$GROUP/$1" ;;
    *) [ "$(vgs --noheadings -o vg_free_count "$GROUP" | sed 's/ //g')" = 0 ] || lvextend -q -l+100%FREE "$GROUP/$1" ;;
    esac || fail "volume $1 could not be extended"
    mount -t "$3" "$R/dev/$GROUP/$1" "$W/mounted" || fail "volume $1 could not be mounted"
    case $3 in
    xfs) xfs_growfs "$W/mounted" ;;
    *) resize2fs "$R/dev/$GROUP/$1" ;;
    esac || announce "the file system of volume $1 could not be extended"
    umount "$W/mounted"
}

# Tag the volumes to keep, and remove the tag $NEW. The system has been copied, so from now on the server
# could boot and store data on them.
protect_volumes() {
    for group in $VOLUME_GROUPS; do
        load_group_plan "$group"
        set --
        for volume in $to_keep; do set -- "$@" --addtag "b2ct-keep-$volume"; done
        { { [ $# -eq 0 ] || vgchange -q "$@" "$GROUP"; } && lvchange -q --deltag "$NEW" "$GROUP"; } ||
            fail "the volume group $GROUP could not be changed"
    done
    load_group_plan "$SYSTEM_GROUP"
}
