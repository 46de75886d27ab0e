# --- Installation from the system image on the USB key --------------------------------------------
# The initrd has verified the image and mounted it at $SYSTEM. This script runs inside it, on an overlay in
# memory: so it has every program of an installed system, and needs no network.
KEY=$R/run/b2ct/key
SYSTEM=$R/run/b2ct/system
ARCHIVES=/usr/lib/b2ct/archives
complete=no
# shellcheck source=/dev/null
. "$R/b2ct/keep.sh"
# shellcheck source=/dev/null
. "$R/b2ct/raid.sh"
BIOS_BOOT=21686148-6449-6E6F-744E-656564454649

# progress PERCENT TEXT: show which server this is, what happens, and how long it will take. On a screen,
# nothing else is shown, in large letters.
progress() {
    read -r now _ <"$R/proc/uptime"
    minutes_left=$(((${now%.*} - started) * (100 - $1) / $1 / 60 + 1))
    find_console_names
    for console_name in $console_names; do
        case $console_name in tty | tty[0-9]*) printf '\033[H\033[2J\n' >"$R/dev/$console_name" ;; esac
    done 2>/dev/null
    announce "$host_name"
    announce "$2"
    announce "$1 % done, about $minutes_left min left"
}

# find_partition NUMBER DISK: set $partition to its device, or fail.
find_partition() {
    partition=''
    for part_path in "$R/sys/block/$2/$2"*; do
        read_value "$part_path/partition"
        [ "$value" != "$1" ] || partition=$R/dev/${part_path##*/}
    done
    [ -e "$partition" ] || fail "partition $1 of $2 is missing"
}

# Set $group_number to the number of the current volume group's partition, which is the last one. On a
# system disk it follows the firmware's partition and /boot; a mirror has partitions for both firmwares,
# BIOS first.
find_group_number() {
    case $GROUP,$RAID in
    "$SYSTEM_GROUP",none) group_number=3 ;;
    "$SYSTEM_GROUP",*) group_number=4 ;;
    *) group_number=1 ;;
    esac
}

# release_disk NAME: remove the LVM mappings on this disk; the initrd activates all volumes that it finds.
# (sed reverses the lines, so that stacked volumes are removed first.)
release_disk() {
    lsblk -nro NAME "$R/dev/$1" | sed '1!G;h;$!d' | while read -r volume_name; do
        [ ! -e "$R/dev/mapper/$volume_name" ] || dmsetup remove --noudevsync "$volume_name"
    done
}

# Remove all but one path of each chosen SCSI disk until the restart: LVM refuses to change a volume group
# that it sees twice. Sets $multipath_disks to the disks that had other paths.
drop_other_paths() {
    multipath_disks=''
    for member in $chosen_disks; do
        find_path_names "$member"
        for other_path in $path_names; do
            if [ "$other_path" != "$member" ] && [ -e "$R/sys/block/$other_path/device/delete" ]; then
                has_word "$multipath_disks" "$member" || multipath_disks="$multipath_disks $member"
                release_disk "$other_path"
                echo 1 >"$R/sys/block/$other_path/device/delete"
            fi
        done
    done
}

# Set up multipath in the new system's initrd, before LVM can claim a single path. The package rebuilds the initrd.
install_multipath() {
    chroot "$T" /bin/sh -eu -c "for disk in $multipath_disks; do multipath -a /dev/\$disk; done
        dpkg -i /usr/lib/b2ct/multipath-tools-boot_*.deb" || fail 'multipath could not be set up'
}

# Let LVM create the device files itself, which is faster than waiting for udev.
configure_lvm() {
    mkdir -p "$R/etc/lvm"
    echo 'activation { udev_sync=0 udev_rules=0 }' >"$R/etc/lvm/lvmlocal.conf"
    export LVM_SUPPRESS_FD_WARNINGS=1
}

# Write new partition tables to the disks of the current group.
make_partitions() {
    table=''
    if [ "$GROUP" = "$SYSTEM_GROUP" ]; then
        # GRUB needs an EFI system partition, or on a GPT a BIOS boot partition.
        [ "$RAID" = none ] && [ -d "$R/sys/firmware/efi" ] || table="size=1MiB, type=$BIOS_BOOT\n"
        [ "$RAID" = none ] && [ ! -d "$R/sys/firmware/efi" ] || table="${table}size=${EFI_MIB}MiB, type=uefi\n"
    fi
    if [ "$RAID" = none ]; then set -- linux lvm; else set -- raid raid; fi
    [ "$GROUP" != "$SYSTEM_GROUP" ] || table="${table}size=${BOOT_MIB}MiB, type=$1\n"
    for member in $members; do
        release_disk "$member"
        printf 'label: gpt\n%btype=%s, name=%s\n' "$table" "$2" "$UNFINISHED" |
            sfdisk --quiet --wipe always --wipe-partitions always "$R/dev/$member" ||
            fail "disk $member could not be partitioned"
    done
}

# Create an empty volume group, tagged as unfinished from the start. Its partitions then no longer need that
# mark, and are renamed at once: a power cut during a later change of the partition table could lose data.
make_group() {
    # With a bitmap, a power cut does not cause a full resync.
    bitmap=internal
    [ "$RAID" != 0 ] || bitmap=none
    make_device "$GROUP" "$group_number" --metadata=1.2 --bitmap="$bitmap"
    { pvcreate -q -ff -y "$device" && vgcreate -q --addtag "$UNFINISHED" "$GROUP" "$device"; } ||
        fail "the volume group on $device could not be created"
    for member in $members; do
        sfdisk --quiet --no-reread --no-tell-kernel --part-label "$R/dev/$member" "$group_number" "$GROUP" ||
            fail "the partition of $member could not be renamed"
    done
}

# make_device NAME NUMBER OPTION...: set $device to partition NUMBER of the current group's disk or, for a
# RAID, to a new array of that partition of each member.
make_device() {
    if [ "$RAID" = none ]; then
        find_partition "$2" "$members"
        device=$partition
    else
        device_name=$1
        shift
        create_array "$device_name" "$RAID" "$@"
        device=$md_device
    fi
}

# Create the partitions, arrays, volume groups, volumes and file systems on all chosen disks.
make_volumes() {
    # After each change of a disk that is not locked, udev reads its partition table again. Until there are volumes,
    # this takes the partitions away for a moment.
    locks=''
    lock=20
    for member in $chosen_disks; do
        eval "exec $lock<\"\$R/dev/$member\""
        flock "$lock"
        locks="$locks $lock<&-"
        lock=$((lock + 1))
    done
    configure_lvm
    # Remove all old groups first: one of them can have the name that a new one gets on another disk.
    for group in $VOLUME_GROUPS; do
        load_group_plan "$group"
        if [ -n "$kept" ]; then empty_group; else make_partitions; fi
    done
    : >"$W/mounts"
    for group in $VOLUME_GROUPS; do
        load_group_plan "$group"
        [ -n "$kept" ] || make_group
        fill_group
    done
    load_group_plan "$SYSTEM_GROUP"
    make_device boot $((group_number - 1)) --metadata=1.2 --bitmap=none
    boot_device=$device
    make_file_system ext4 "$boot_device"
    if [ -d "$R/sys/firmware/efi" ]; then
        # Metadata 1.0 is at the end of a member, so that the firmware sees a plain file system on each.
        make_device efi $((group_number - 2)) --metadata=1.0 --bitmap=none
        efi_device=$device
        make_file_system vfat "$efi_device"
    fi
    eval "exec $locks"
}

# Create or extend the volumes of the current group, and add "FOLDER GROUP VOLUME FORMAT new|kept" to $W/mounts.
fill_group() {
    while read -r volume size format folder _; do
        if has_word "$kept" "$volume"; then
            extend_volume "$volume" "$size" "$format"
            echo "$folder $GROUP $volume $format kept" >>"$W/mounts"
            continue
        fi
        lvcreate -q -y --addtag "$NEW" "$size" -n "$volume" "$GROUP" || fail "volume $volume could not be created"
        make_file_system "$format" "$R/dev/$GROUP/$volume"
        echo "$folder $GROUP $volume $format new" >>"$W/mounts"
    done <"$volumes"
}

# make_file_system TYPE DEVICE
make_file_system() {
    case $1 in
    none) ;;
    swap) mkswap "$2" ;;
    xfs) mkfs.xfs -q -f "$2" ;;
    vfat) mkfs.vfat -F 32 "$2" ;;
    *) "mkfs.$1" -q -F "$2" ;;
    esac || fail "$2 could not be formatted"
}

# mount_new DEVICE FOLDER TYPE OPTIONS [MORE]: mount a file system in the new system, and add it to its fstab. MORE
# are options for the fstab only: noexec or ro would stop the installation.
mount_new() {
    mkdir -p "$T$2"
    mount -t "$3" -o "$4" "$1" "$T$2" || fail "$1 could not be mounted"
    pass=2
    [ "$2" != / ] || pass=1
    printf '%s %s %s %s 0 %s\n' "$1" "$2" "$3" "$4${5:+,$5}" "$pass" >>"$W/fstab"
}

# mount_by_uuid DEVICE FOLDER TYPE OPTIONS: like mount_new, for a partition or an array, whose name may change.
mount_by_uuid() {
    uuid=$(blkid -s UUID -o value "$1")
    shift
    mount_new "UUID=$uuid" "$@"
}

# Set $options to the mount options of $volume in site.yml, and test them: a wrong one would stop the first boot.
try_options() {
    options=$(sed -n "s/^$volume //p" "$W/options" 2>/dev/null)
    [ -n "$options" ] && [ "$format" != swap ] || return 0
    mkdir -p "$W/mounted"
    mount -t "$format" -o "$options" "$device" "$W/mounted" ||
        fail "volume $volume cannot be mounted with $options: correct its options: in site.yml"
    umount "$W/mounted"
}

# Mount the new volumes and /boot below $T, and write $W/fstab.
mount_volumes() {
    : >"$W/fstab"
    # A folder comes before those below it.
    sort -s -k 1,1 "$W/mounts" >"$W/mounts.sorted"
    while read -r folder group volume format state; do
        device=/dev/mapper/$group-$(printf '%s' "$volume" | sed 's/-/--/g')
        try_options
        case $state,$format,$folder in
        kept,*)
            # Only the new system mounts a kept volume, so that no file of the image replaces one on it.
            mkdir -p "$T$folder"
            echo "$device $folder $format defaults${options:+,$options} 0 2" >>"$W/fstab"
            ;;
        new,none,*) ;;
        new,swap,*) echo "$device none swap sw${options:+,$options} 0 0" >>"$W/fstab" ;;
        new,ext4,/) mount_new "$device" / ext4 errors=remount-ro "$options" ;;
        *) mount_new "$device" "$folder" "$format" defaults "$options" ;;
        esac
        [ "$folder" != / ] || mount_by_uuid "$boot_device" /boot ext4 defaults
    done <"$W/mounts.sorted"
}

# Copy the image to $T, showing progress, and generate the SSH host keys.
copy_system() {
    # Both run in parallel: generating keys needs the CPU, and copying waits for the disks.
    mkdir -p "$W/own/etc/ssh"
    ssh-keygen -q -A -f "$W/own" &
    keygen_pid=$!
    # Leave out the packages of services: copy_archives takes those that this server needs.
    [ ! -d "$SYSTEM$ARCHIVES" ] || mount -t tmpfs tmpfs "$SYSTEM$ARCHIVES" || fail 'the image could not be prepared'
    cp -a "$SYSTEM/." "$T/" &
    copy_pid=$!
    shown_percent=0
    while sleep 1 && kill -0 "$copy_pid" 2>/dev/null; do
        # The second line has the bytes that were written.
        { read -r _ && read -r _ copied; } 2>/dev/null <"$R/proc/$copy_pid/io"
        copied_percent=$((${copied:-0} * 60 / IMAGE_BYTES))
        if [ "$copied_percent" -ge $((shown_percent + 6)) ] && [ "$copied_percent" -lt 60 ]; then
            shown_percent=$copied_percent
            progress $((8 + copied_percent)) 'copying the system'
        fi
    done
    wait "$copy_pid" || fail 'the system could not be copied: the disk or the USB key may be defective'
    wait "$keygen_pid" || fail 'the ssh host keys could not be created'
}

# Copy the packages that b2ct deploy will install on a server with these roles into apt's cache.
copy_archives() {
    for role in control hypervisor cache; do
        if [ -d "$R$ARCHIVES/$role" ] && grep -q "\"roles\": .*\"$role\"" "$W/root/etc/b2ct/installed.json"; then
            cp -r "$R$ARCHIVES/$role/." "$T/var/cache/apt/archives/" ||
                fail 'the packages of services could not be copied'
        fi
    done
}

# Configure what Debian's installer would ask for, and create the identifiers that must be unique to each server.
configure_new_system() {
    cp "$W/fstab" "$T/etc/fstab"
    cp "$W"/own/etc/ssh/ssh_host_* "$T/etc/ssh/"
    write_resolv
    cp "$W/resolv" "$T/etc/resolv.conf"
    printf '%s\n' "$host_name" >"$T/etc/hostname"
    write_interfaces "$T/etc/network/interfaces"
    # networkd gives up a device whose kernel module takes too long to load, so they are loaded before.
    sed -n 's/^Kind=bond$/bonding/p; s/^Kind=vlan$/8021q/p; s/^Kind=bridge$/bridge/p' \
        "$W"/root/etc/systemd/network/*.netdev 2>/dev/null | sort -u >"$T/etc/modules-load.d/b2ct.conf"
    printf '%s\n' "$TIME_ZONE" >"$T/etc/timezone"
    ln -sf "/usr/share/zoneinfo/$TIME_ZONE" "$T/etc/localtime"
    if [ -d "$T/usr/lib/b2ct/hypervisor" ]; then
        ! grep -q '"hypervisor"' "$W/root/etc/b2ct/installed.json" ||
            cp -a "$T/usr/lib/b2ct/hypervisor/." "$T/etc/systemd/"
        rm -r "$T/usr/lib/b2ct/hypervisor"
    fi
    for folder in dev proc sys run; do
        mount --rbind "$R/$folder" "$T/$folder" || fail "$folder could not be mounted in the new system"
    done
    chroot "$T" /bin/sh -eu <<'B2CT_OWN_END' || fail 'the new system could not be given its identifiers'
systemd-machine-id-setup >/dev/null 2>&1
(
    umask 077
    echo "InitiatorName=$(iscsi-iname)" >/etc/iscsi/initiatorname.iscsi
)
# On a mainboard without a UUID, Debian 12's nvme prints zeros, the same for every server.
nvme gen-hostnqn | sed "s/:[0-]*$/:$(cat /proc/sys/kernel/random/uuid)/" >/etc/nvme/hostnqn
sed 's/.*uuid://' /etc/nvme/hostnqn >/etc/nvme/hostid
# The image is up to date, so the first start can leave out what follows an update.
touch -r /usr /etc/.updated /var/.updated
B2CT_OWN_END
}

# find_stable_name DISK: set $stable_name to a path that survives adding disks, or else to its kernel name.
find_stable_name() {
    for stable_name in "$R"/dev/disk/by-id/* "$R"/dev/disk/by-path/* "$R/dev/$1"; do
        [ "$(readlink -f "$stable_name")" != "$R/dev/$1" ] || break
    done
}

# Install the package of GRUB for this firmware. From now on it updates the boot loader by itself.
install_loader() {
    if [ -d "$R/sys/firmware/efi" ]; then
        loader=grub-efi-amd64
        mount_by_uuid "$efi_device" /boot/efi vfat umask=0077
        cp "$W/fstab" "$T/etc/fstab"
        mountpoint -q "$T/sys/firmware/efi/efivars" ||
            mount -t efivarfs efivarfs "$T/sys/firmware/efi/efivars" ||
            log 'the boot entry cannot be stored in the firmware'
        # A new mainboard has no boot entries, and looks for a loader in the removable path.
        answer='grub2/force_efi_extra_removable boolean true'
        install='grub-install --force-extra-removable'
        if [ "$RAID" != none ]; then
            answer="$answer
$loader grub2/update_nvram boolean false"
            install="$install --no-nvram"
            add_boot_entries
        fi
    else
        loader=grub-pc
        answer=''
        install=:
        for member in $members; do
            find_stable_name "$member"
            answer="$answer${answer:+, }$stable_name"
            install="$install; grub-install $R/dev/$member"
        done
        answer="grub-pc/install_devices multiselect $answer"
    fi
    printf '%s\n' "$loader $answer" "$loader grub2/linux_cmdline string $CONSOLES${KERNEL_ARGUMENTS:+ $KERNEL_ARGUMENTS}" |
        chroot "$T" debconf-set-selections || fail "$loader could not be configured"
    chroot "$T" /bin/sh -eu -c "export DEBIAN_FRONTEND=noninteractive
        dpkg -i /usr/lib/b2ct/grub/${loader}_*.deb
        rm -r /usr/lib/b2ct
        $install
        update-grub" || fail 'the boot loader could not be installed'
}

# EXIT trap: after a failure, save the log on the USB key, show the last messages, and wait for Enter.
explain_failure() {
    [ "$complete" = no ] || return 0
    complete=failed
    log_place="$W/output"
    if mount -o remount,rw "$KEY" && mkdir -p "$KEY/b2ct/logs" &&
        cp "$W/output" "$KEY/b2ct/logs/$host_name.txt"; then
        log_place="b2ct/logs/$host_name.txt on the USB key"
    fi
    mount -o remount,ro "$KEY"
    open_consoles
    print_consoles ''
    print_consoles "*** The installation of $host_name has failed. The last messages were: ***"
    tail -n 6 "$W/output" >"$W/last-lines"
    while read -r last_line; do print_consoles "    $last_line"; done <"$W/last-lines"
    case $chosen_disks in
    *' '*) print_consoles "    Disks $chosen_disks were being installed and are not usable; no other disk has been changed." ;;
    *) print_consoles "    Disk $chosen_disks was being installed and is not usable; no other disk has been changed." ;;
    esac
    [ -z "$all_kept" ] || print_consoles "    The data are still on: $all_kept"
    print_consoles '    Press Enter to restart, and install again from this USB key. If it fails again, try another'
    print_consoles "    USB key or disk. The log is $log_place."
    wait_enter 0
}

# The step `image`: check the server and its disks, then install the system.
image() {
    trap unexpected_end EXIT
    # shellcheck source=/dev/null
    . "$R/b2ct/image"
    log "b2ct $VERSION, site $SITE, $RELEASE, system image $IMAGE_SHA256"
    setfont -C "$R/dev/tty1" Lat15-TerminusBold32x16 >/dev/null 2>&1 || log 'the screen keeps its letters'
    hash_preseed
    find_medium
    identify_server
    to_keep=''
    if [ "$known" = no ]; then
        run_dialog
        use_one_disk
    else
        check_hardware
        select_disks
        # shellcheck disable=SC2086 # one word a disk
        check_boot_disks $group_disks
    fi
    write_server_config
    drop_other_paths
    check_disks
    finished=yes
    trap explain_failure EXIT
    umask 022
    T=$R/target
    read -r started _ <"$R/proc/uptime"
    started=${started%.*}
    for member in $chosen_disks; do
        read_disk "$member"
        announce "installing on $member ($d_model, serial $d_serial, $d_size)"
    done
    make_volumes
    mount_volumes
    progress 8 'copying the system'
    copy_system
    protect_volumes
    copy_archives
    progress 68 'configuring the system'
    configure_new_system
    configure_arrays
    finish_at_first_start
    progress 72 'installing the boot loader'
    [ -z "$multipath_disks" ] || install_multipath
    place_kernel_arguments
    install_loader
    progress 92 'creating accounts'
    save_state kickstart_sha256 kickstart_short known kind host_name chosen_disk VOLUME_GROUPS
    for next in late last; do
        image_follows=yes sh "$W/script" "$next" || fail "step $next of the configuration failed"
    done
    # The image has the keymap of this keyboard. The first start would compute it again if it were older than the settings.
    touch -c "$T"/etc/console-setup/cached_*
    sync
    umount -R "$T" || fail 'the new system could not be unmounted'
    # shellcheck disable=SC2086 # one word a group
    vgchange -q --deltag "$UNFINISHED" $VOLUME_GROUPS || fail "the volume groups could not be changed"
    sync
    announce_ready
    complete=yes
}
