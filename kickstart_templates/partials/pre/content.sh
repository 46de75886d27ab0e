# --- The content of a disk, and the consent to erase it ----------------------------------------

# is_empty_mib DEVICE SECTOR: whether the MiB from that sector on is all 0x00 or all 0xff, by its SHA-256. A
# read error gives another checksum, so the disk counts as used.
is_empty_mib() {
    case $(dd if="$1" bs=512 skip="$2" count=2048 2>/dev/null | sha256sum) in
    30e14955ebf1352266dc2ff8067e68104607e750abb9d3b36582b8af909fcb58*) ;;
    f5fb04aa5b882706b9309e885f19477261336ef76a150c3b4d3489dfac3953ec*) ;;
    *) return 1 ;;
    esac
}

# describe_file_system DEVICE: set $fs_text to its type and label according to blkid, and $fs_label to the label.
describe_file_system() {
    fs_text=$(blkid "$1" 2>/dev/null | sed -n 's/.* TYPE="\([^"]*\)".*/\1/p')
    fs_label=$(blkid "$1" 2>/dev/null | sed -n 's/.* LABEL="\([^"]*\)".*/\1/p')
    fs_text="${fs_text:-unknown content}${fs_label:+ labelled $fs_label}"
}

# Whether blkid finds a file system, an array or a partition table on a device.
has_signature() {
    blkid "$1" 2>/dev/null | grep 'TYPE="' >/dev/null
}

# examine_disk NAME: set $content to blank, own (an installation of this site) or other, and $content_text
# to a description. $same_medium is yes if this same kickstart or preseed installed it. $own_unfinished is
# yes if that installation was interrupted.
examine_disk() {
    content=blank
    content_text=''
    same_medium=no
    disk_keeps=''
    other_keeps=''
    own_array=''
    own_part=''
    own_unfinished=no
    find_partitions "$1"
    for part_path in $partitions; do
        part=${part_path##*/}
        read_value "$R/sys/block/$part_path/size"
        format_size $((${value:-0} * 512))
        examine_volume "$R/dev/$part"
        [ "$part_own" = no ] || own_part=$part_path
        content_text="$content_text${content_text:+; }$part $part_text, $readable_size"
        content=other
    done
    if [ "$content" = blank ]; then
        read_value "$R/sys/block/$1/size"
        if ! is_empty_mib "$R/dev/$1" 0 || ! is_empty_mib "$R/dev/$1" $((value - 2048)); then
            content=other
            examine_volume "$R/dev/$1"
            content_text="no partition, but $part_text"
        fi
    fi
    if [ -n "$own_part" ] && ! has_foreign_partition "$1" "$own_part"; then
        content=own
        content_text="an installation of site $SITE: $content_text"
    fi
    [ "$content" != blank ] || content_text='nothing: it is blank'
}

# has_foreign_partition DISK PARTITION: whether the disk has anything but boot partitions beside PARTITION,
# which belongs to the current volume group. It runs in a subshell to preserve the caller's variables.
has_foreign_partition() (
    read_partition_number "$2"
    own_number=$value
    find_partitions "$1"
    for part_path in $partitions; do
        [ "$part_path" = "$2" ] || is_boot_partition "$part_path" "$own_number" || exit 0
    done
    exit 1
)

# is_boot_partition PARTITION NUMBER: whether it is on a system disk, precedes partition NUMBER, has at most
# 4 GiB, and holds no LVM.
is_boot_partition() {
    [ "$GROUP" = "$SYSTEM_GROUP" ] || return 1
    read_value "$R/sys/block/$1/size"
    [ "${value:-0}" -le 8388608 ] || return 1
    read_lvm "$R/dev/${1##*/}"
    [ -z "$lvm_group" ] || return 1
    read_partition_number "$1"
    [ "$value" -lt "$2" ]
}

# read_partition_number PARTITION: set $value to its number. On a multipath disk, that is in the UUID: part3-mpath-...
read_partition_number() {
    read_value "$R/sys/block/$1/partition"
    [ -n "$value" ] || read_value "$R/sys/block/$1/dm/uuid"
    value=${value#part}
    value=${value%%-*}
}

# examine_volume DEVICE: describe a partition or whole disk in $part_text, and set $part_own to yes if it
# holds this site's current volume group. Also updates the results of examine_disk.
examine_volume() {
    part_own=no
    read_lvm "$1"
    if [ -z "$lvm_group" ]; then
        describe_file_system "$1"
        part_text=$fs_text
    else
        read_kept
        part_text="LVM volume group $lvm_group${kept_names:+ with data to keep on: $kept_names}"
        part_text="${array_uuid:+part of a RAID $array_level with }$part_text"
        case $lvm_group in
        "$GROUP") disk_keeps=$kept_names ;;
        "$SYSTEM_GROUP" | "$SYSTEM_GROUP"_*) [ -z "$kept_names" ] || other_keeps=$kept_names other_group=$lvm_group ;;
        esac
        if [ "$lvm_group" = "$GROUP" ] && has_word "$lvm_tags" "b2ct-site-$SITE"; then
            part_own=yes
            # shellcheck disable=SC2034 # for groups.sh, which the kickstart of workers lacks
            own_array=${array_uuid:+$array_level,$array_disks,$array_uuid}
            own_group_disks=${lvm_disks-}
            if has_word "$lvm_tags" b2ct-unfinished; then
                own_unfinished=yes
                part_text="$part_text, unfinished"
            elif has_word "$lvm_tags" "b2ct-kickstart-$kickstart_short"; then
                same_medium=yes
            fi
        fi
    fi
    :
}

# Set $kept_names to the volumes with keep: true, from the tags of the volume group that read_lvm has found.
read_kept() {
    kept_names=''
    for lvm_tag in $lvm_tags; do
        case $lvm_tag in b2ct-keep-*) kept_names="$kept_names${kept_names:+ }${lvm_tag#b2ct-keep-}" ;; esac
    done
}

# Stop if the disk that examine_disk has read has volumes with keep: true. This installer would erase them.
refuse_kept() {
    [ -n "$disk_keeps" ] || return 0
    stop "Disk $chosen_disk has data to keep on: $disk_keeps. This installer would erase them." \
        "It is $d_model, serial $d_serial, $d_size." \
        "A USB key with a system image keeps them: b2ct usb image $SITE --all --from image" \
        'If nobody needs the data, run this on the server or in a rescue system for each of these volumes:' \
        "vgchange --deltag b2ct-keep-VOLUME $GROUP"
}

# Stop if the disk that examine_disk has read has volumes with keep: true in a volume group other than the
# one it is chosen for.
refuse_misplaced() {
    [ -n "$other_keeps" ] || return 0
    stop "Disk $chosen_disk is chosen for the volume group $GROUP, but it holds $other_group, with data to keep on: $other_keeps." \
        "It is $d_model, serial $d_serial, $d_size." \
        'The disks may have changed places, or their names in site.yml. Correct that, and install again.' \
        'If nobody needs the data, run this on the server or in a rescue system for each of these volumes:' \
        "vgchange --deltag b2ct-keep-VOLUME $other_group"
}

# refuse_several_disks [ADVICE]: stop if the volume group that read_lvm has found spans several disks.
refuse_several_disks() {
    case ${lvm_disks-} in
    '' | 1 | *[!0-9]*) ;;
    *)
        stop "The volume group $GROUP lies on $lvm_disks disks, and b2ct installs on one only." \
            'If its data are needed, do not erase any of them. Move the data to one disk (pvmove, vgreduce), or' \
            'save them elsewhere, on the running server or in a rescue system.' "$@"
        ;;
    esac
}

# Stop if another disk has a volume group named $GROUP. The name must be unique on a server, so the
# installer would fail, but only after it has erased the chosen disk.
refuse_second_group() {
    find_path_names "$chosen_disk"
    for other_disk in $disks; do
        has_word "$path_names ${chosen_paths-}" "$other_disk" && continue
        find_partitions "$other_disk"
        for part_path in "$other_disk" $partitions; do
            read_lvm "$R/dev/${part_path##*/}"
            [ "$lvm_group" = "$GROUP" ] || continue
            refuse_several_disks
            read_kept
            read_disk "$other_disk"
            stop "Another disk, $other_disk, holds a volume group $GROUP already, on ${part_path##*/}." \
                "It is $d_model, serial $d_serial, $d_size.${kept_names:+ It has data to keep on: $kept_names.}" \
                "The new system on $chosen_disk needs a volume group of the same name, and a server can have only one." \
                "Take $other_disk out of the server. If it must stay, start a rescue system and erase" \
                "it there (wipefs --all), or rename its volume group (vgrename $GROUP old)."
        done
    done
}

# Stop if a volume group on the chosen disk extends to a disk that is not chosen: the consent is for one
# disk, and the volumes of both would be lost. Members of the same array hold one physical volume: see
# warn_of_old_mirror.
refuse_spanning_group() {
    erased_groups=''
    erased_members=''
    find_partitions "$chosen_disk"
    for part_path in "$chosen_disk" $partitions; do
        read_lvm "$R/dev/${part_path##*/}"
        [ -n "$lvm_id" ] || continue
        erased_groups="$erased_groups $lvm_group/$lvm_id"
        erased_members="$erased_members $array_uuid"
    done
    [ -n "$erased_groups" ] || return 0
    find_path_names "$chosen_disk"
    for other_disk in $disks; do
        has_word "$path_names ${chosen_paths-}" "$other_disk" && continue
        find_partitions "$other_disk"
        for part_path in "$other_disk" $partitions; do
            read_lvm "$R/dev/${part_path##*/}"
            has_word "$erased_groups" "$lvm_group/$lvm_id" || continue
            has_word "$erased_members" "${array_uuid:-none}" && continue
            read_disk "$other_disk"
            stop "The volume group $lvm_group on disk $chosen_disk also lies on $other_disk, which may not be erased." \
                "$other_disk is $d_model, serial $d_serial, $d_size." \
                "Erasing $chosen_disk would damage the volumes of $lvm_group on both disks." \
                "If their data are needed, save them, or move them off $chosen_disk (pvmove, vgreduce)." \
                "If not, run this in a rescue system, and install again: vgremove $lvm_group"
        done
    done
}

# Stop if somebody has extended our volume group to a disk that the installer may not see, such as an iSCSI LUN.
refuse_extended_group() {
    [ "$DISK_ERASE" != anything ] || return 0
    lvm_disks=$own_group_disks
    refuse_several_disks 'If nobody needs the data, allow  erase: anything  once, and rebuild the USB key or ISO.'
}

# find_arrays DISK: set $arrays to the UUIDs of the software RAIDs that have a member on it.
find_arrays() {
    arrays=''
    find_partitions "$1"
    for part_path in "$1" $partitions; do
        array=$(blkid "$R/dev/${part_path##*/}" 2>/dev/null |
            sed -n '/ TYPE="linux_raid_member"/s/.* UUID="\([^"]*\)".*/\1/p')
        arrays="$arrays${array:+ $array}"
    done
}

# warn_of_old_mirror COMMAND DISK...: warn, using COMMAND to print, of other disks that share an array with
# these disks, which are about to be erased.
warn_of_old_mirror() {
    warn_with=$1
    shift
    erased_arrays=''
    erased_paths=${chosen_paths-}
    for erased_disk; do
        find_arrays "$erased_disk"
        erased_arrays=$erased_arrays$arrays
        find_path_names "$erased_disk"
        erased_paths="$erased_paths $path_names"
    done
    [ -n "$erased_arrays" ] || return 0
    for other_disk in $disks; do
        has_word "$erased_paths" "$other_disk" && continue
        find_arrays "$other_disk"
        for array in $arrays; do
            has_word "$erased_arrays" "$array" || continue
            read_disk "$other_disk"
            "$warn_with" "WARNING: $other_disk ($d_model, serial $d_serial) has another part of the old software RAID on $*."
            "$warn_with" "It is not erased, and the firmware may start the old system from it. Take $other_disk out, or erase it"
            "$warn_with" 'afterwards (mdadm --stop --scan, then wipefs --all on its partitions and on the disk).'
            break
        done
    done
    read_disk "$chosen_disk"
}

# Stop the installation unless site.yml allows erasing the chosen disk of a known node.
guard_disk() {
    refuse_second_group
    examine_disk "$chosen_disk"
    log "disk $chosen_disk ($d_model, serial $d_serial, $d_size): $content_text"
    refuse_misplaced
    refuse_kept
    [ "$content" != blank ] || return 0
    # The consent for an interrupted installation still holds: the disk has only what that installation wrote.
    if [ "$content/$own_unfinished" = own/yes ]; then
        refuse_spanning_group
        refuse_extended_group
        announce "the installation on $chosen_disk was interrupted, and begins again"
        return 0
    fi
    case $DISK_ERASE/$content in
    b2ct/own | anything/*)
        refuse_spanning_group
        refuse_extended_group
        guard_against_repetition
        warn_of_old_mirror announce "$chosen_disk"
        return 0
        ;;
    esac
    kernel_argument b2ct.reinstall
    [ "$same_medium" = no ] || [ "$value" = 1 ] ||
        stop "This installer has already installed $NODE on disk $chosen_disk." 'Remove the USB key or ISO and restart the server.' \
            "(To install it again, you need an installer that may erase the disk: this one has  erase: $DISK_ERASE.)"
    advice='Change erase: and rebuild the USB key or ISO, or empty the disk yourself (zeros in its first and last MiB).'
    [ -z "${to_keep-}" ] ||
        advice="Change erase: and rebuild the USB key or ISO. No value erases volumes with keep: true: $to_keep."
    stop "Disk $chosen_disk of $NODE is not blank, and site.yml does not allow erasing it." \
        "It is $d_model, serial $d_serial, $d_size." \
        "On it: $content_text" \
        "site.yml has  erase: $DISK_ERASE  for this disk (blank: erase nothing;" \
        "b2ct: erase an earlier installation of this site; anything: erase whatever is there)." \
        "$advice"
}

# Ask before the same installer runs again: a USB key left in the server must not reinstall it at every boot.
guard_against_repetition() {
    [ "$same_medium" = yes ] && [ -z "${reinstall_asked-}" ] || return 0
    reinstall_asked=yes
    kernel_argument b2ct.reinstall
    [ "$value" != 1 ] || return 0
    open_dialog
    print_dialog ''
    print_dialog "This installer has already installed $NODE on disk $chosen_disk."
    print_dialog 'Remove the USB key or ISO and restart, or type reinstall to erase the disk and install again.'
    [ -z "${DISK_ROWS-}" ] || print_dialog "The answer counts for all disks of site.yml, except for volumes with keep: true."
    [ -z "${to_keep-}" ] || print_dialog "The volumes with keep: true are kept: $to_keep."
    print_dialog '(The kernel argument b2ct.reinstall=1 does the same without a question.)'
    ask_consent 'Your answer: ' 0
    [ "$reply" = reinstall ] ||
        stop "$NODE is installed already. Remove the USB key or ISO and restart the server."
}
