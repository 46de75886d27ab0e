# --- Disks: find the one to install on ----------------------------------------------

# find_parent_disk PATH: set $disk to the disk that this device is or is part of; empty if there is none. $is_whole
# says whether PATH is the whole disk. For a multipath device, $disk is its first path.
find_parent_disk() {
    disk=''
    is_whole=yes
    [ -e "$1" ] || return 0
    device_name=$(readlink -f "$1")
    device_name=${device_name##*/}
    while [ -d "$R/sys/block/$device_name/dm" ]; do
        read_value "$R/sys/block/$device_name/dm/uuid"
        case $value in mpath-*) ;; *) is_whole=no ;; esac
        for lower_device in "$R/sys/block/$device_name"/slaves/*; do break; done
        device_name=${lower_device##*/}
    done
    if [ -d "$R/sys/block/$device_name" ]; then
        disk=$device_name
        return 0
    fi
    is_whole=no
    for disk_path in "$R"/sys/block/*; do
        [ ! -d "$disk_path/$device_name" ] || disk=${disk_path##*/}
    done
}

# find_multipath_device DISK: set $multipath_device to the multipath device that this disk is a path of; empty if there is none.
find_multipath_device() {
    multipath_device=''
    for holder in "$R/sys/block/$1"/holders/dm-*; do
        read_value "$holder/dm/uuid"
        case $value in mpath-*) multipath_device=${holder##*/} ;; esac
    done
}

# find_partitions DISK: set $partitions to its partitions, as paths below /sys/block. Those of a multipath
# disk are device-mapper devices: multipath removes them from the single paths.
find_partitions() {
    partitions=''
    find_multipath_device "$1"
    for part_path in "$R/sys/block/${multipath_device:-none}"/holders/dm-*; do
        read_value "$part_path/dm/uuid"
        case $value in part*-mpath-*) partitions="$partitions ${part_path##*/}" ;; esac
    done
    [ -z "$partitions" ] || return 0
    for part_path in "$R/sys/block/$1/$1"*; do
        [ ! -e "$part_path/partition" ] || partitions="$partitions $1/${part_path##*/}"
    done
}

# Set $medium_disks to every disk that holds the installer, according to labels, the kernel command line and
# the mounts.
find_medium() {
    medium_disks=''
    medium_paths="$R/dev/disk/by-label/$LABEL $R/dev/disk/by-label/OEMDRV"
    set -f
    # shellcheck disable=SC2013 # words, not lines
    for argument in $(cat "$R/proc/cmdline" 2>/dev/null); do
        case $argument in
        ks=hd:* | inst.ks=hd:* | inst.repo=hd:* | inst.stage2=hd:* | stage2=hd:* | repo=hd:*)
            argument=${argument#*=hd:}
            argument=${argument%%:*}
            ;;
        root=live:* | root=*LABEL=*) argument=${argument#root=} && argument=${argument#live:} ;;
        *) continue ;;
        esac
        case $argument in
        *LABEL=*) medium_paths="$medium_paths $R/dev/disk/by-label/${argument#*LABEL=}" ;;
        UUID=*) medium_paths="$medium_paths $R/dev/disk/by-uuid/${argument#UUID=}" ;;
        /dev/*) medium_paths="$medium_paths $R$argument" ;;
        *) medium_paths="$medium_paths $R/dev/$argument" ;;
        esac
    done
    for medium_path in $medium_paths; do
        set +f
        find_parent_disk "$medium_path"
        [ -z "$disk" ] || medium_disks="$medium_disks $disk"
    done
    while read -r mounted _; do
        case $mounted in
        /dev/*)
            find_parent_disk "$R$mounted"
            [ -z "$disk" ] || medium_disks="$medium_disks $disk"
            ;;
        esac
    done <"$R/proc/mounts"
}

# udev_value DISK PROPERTY: set $value to that udev property.
udev_value() {
    read_value "$R/sys/block/$1/dev"
    value=$(sed -n "s/^E:$2=//p" "$R/run/udev/data/b$value" 2>/dev/null | sed -n 1p)
    if [ -z "$value" ] && [ -z "$R" ]; then
        value=$(udevadm info --query=property --name="$1" 2>/dev/null | sed -n "s/^$2=//p")
    fi
}

# format_size BYTES: set $readable_size to the size in GiB and GB.
format_size() {
    size_tenths=$(($1 * 10 / 1073741824))
    readable_size="$((size_tenths / 10)).$((size_tenths % 10)) GiB ($(($1 / 1000000000)) GB)"
}

# read_wwids DISK: set $wwids to its WWIDs, in the notation of multipath and site.yml. They are the same on
# every path and on every server.
read_wwids() {
    read_value "$R/sys/block/$1/wwid" # NVMe
    wwids=$value
    read_value "$R/sys/block/$1/device/wwid" # SCSI
    case $value in
    naa.*) wwids="$wwids 3${value#naa.}" ;;
    eui.*) wwids="$wwids 2${value#eui.}" ;;
    esac
    read_value "$R/sys/block/$1/serial" # virtio
    [ -z "$value" ] || wwids="$wwids virtio-$value"
    # The kernels of EL 6 and 7 do not show the WWID of a SCSI disk; udev does.
    udev_value "$1" ID_SERIAL
    case $value in
    *[!0-9a-f]*) ;;
    [23]????????????????*) wwids="$wwids $value" ;;
    esac
}

# find_path_names DISK: set $path_names to all its kernel names, one for each path.
find_path_names() {
    path_names=$1
    wwids=$(sed -n "s/^$1 //p" "$W/wwids")
    while read -r seen_disk seen_wwids; do
        for seen_wwid in $seen_wwids; do
            if has_word "$wwids" "$seen_wwid" && ! has_word "$path_names" "$seen_disk"; then
                path_names="$path_names $seen_disk"
            fi
        done
    done <"$W/wwids"
}

# find_sharing DISK: if it may be shared or removable, set $d_shared to the evidence and $d_risk to a
# warning. Such a disk can be chosen only in the dialog, with by_id or with serial.
find_sharing() {
    d_shared=''
    d_risk='Other servers may be using it'
    find_path_names "$1"
    case $path_names in *' '*) d_shared="it is seen on several paths, $path_names" ;; esac
    # The kernel has a handler for disks of storage arrays with two controllers.
    read_value "$R/sys/block/$1/device/dh_state"
    case $value in '' | detached) ;; *) d_shared='it belongs to a storage array' ;; esac
    # An NVMe disk belongs to one controller or, with the kernel's multipath, to a subsystem of several.
    nvme_paths=0
    for transport_file in "$R/sys/block/$1/device/transport" "$R/sys/block/$1"/device/nvme*/transport; do
        read_value "$transport_file"
        [ -z "$value" ] || nvme_paths=$((nvme_paths + 1))
        [ "$nvme_paths" -lt 2 ] || d_shared='it is seen on several paths'
        case $value in tcp | rdma | fc | loop) d_shared="it is seen over NVMe-oF ($value)" && break ;; esac
    done
    case $(readlink -f "$R/sys/block/$1") in
    */rport-*) d_shared='it is seen over Fibre Channel' ;;
    */session[0-9]*) d_shared='it is seen over iSCSI' ;;
    */expander-*) d_shared='it is seen over a SAS expander' ;;
    esac
    # Some RAID controllers (aacraid) report their volumes as removable too.
    read_value "$R/sys/block/$1/removable"
    [ "$value$d_shared" != 1 ] || { d_shared='it calls itself removable' && d_risk='It may be a memory card or a cartridge'; }
}

# read_disk NAME: set d_bytes, d_size, d_type, d_model, d_serials, d_serial, d_refusal (why it can never be
# installed on; empty if it can), d_remedy (how to fix that, if possible), d_fixed (no: it is not one of the
# server's fixed disks) and d_shared (see above). Call `list_disks` first.
read_disk() {
    read_value "$R/sys/block/$1/size"
    d_bytes=$((${value:-0} * 512))
    format_size "$d_bytes"
    d_size=$readable_size
    read_value "$R/sys/block/$1/queue/rotational"
    d_type=ssd
    [ "$value" != 1 ] || d_type=hdd
    case $1 in nvme*) d_type=nvme ;; esac
    read_value "$R/sys/block/$1/device/model"
    d_model=${value:-unknown model}
    d_serials=''
    for serial_file in "$R/sys/block/$1/device/serial" "$R/sys/block/$1/serial"; do
        read_value "$serial_file"
        [ -z "$value" ] || d_serials="$d_serials $value"
    done
    # SCSI vital product data, page 0x80: four bytes of header, then the serial number.
    if [ -r "$R/sys/block/$1/device/vpd_pg80" ]; then
        d_serials="$d_serials $(dd if="$R/sys/block/$1/device/vpd_pg80" bs=1 skip=4 2>/dev/null | sed 's/[^A-Za-z0-9_.:+@=-]//g')"
    fi
    for serial_key in ID_SERIAL_SHORT ID_SCSI_SERIAL; do
        udev_value "$1" "$serial_key"
        [ -z "$value" ] || d_serials="$d_serials $value"
    done
    d_serials=$(printf '%s' "$d_serials" | sed 's/  */ /g; s/^ //; s/ $//')
    d_serial=${d_serials%% *}
    d_serial=${d_serial:-unknown}
    find_sharing "$1"
    d_refusal=''
    d_remedy=''
    d_fixed=yes
    case $(readlink -f "$R/sys/block/$1") in */usb[0-9]*) d_refusal='it is a USB device' d_fixed=no ;; esac
    read_value "$R/sys/block/$1/ro"
    [ "$value" != 1 ] || d_refusal='it is read-only'
    [ "$d_bytes" -gt 0 ] || d_refusal='no medium is inserted' d_fixed=no
    for wwid in $wwids; do
        shared_by_site "$wwid"
        [ -z "$shared_place" ] || d_refusal="other servers use it, site.yml lists it in $shared_place"
    done
    for path_name in $path_names; do
        has_word "$medium_disks" "$path_name" && d_refusal='this installer runs from it' d_fixed=no
    done
    [ -n "$d_refusal" ] || find_firmware_raid "$1"
}

# find_firmware_raid DISK: set $d_refusal and $d_remedy if it is a member of a firmware RAID (Intel VROC or
# RST, DDF or the like), active or not. The firmware would boot from either member, or copy the other one
# over the new system.
find_firmware_raid() {
    describe_file_system "$R/dev/$1"
    case ${fs_text%% *} in
    linux_raid_member) ;;
    *_raid_member)
        d_refusal="it belongs to a RAID of the firmware (${fs_text%%_raid_member*})"
        d_remedy='b2ct installs neither on such an array nor on a member, whatever erase: says.
    Delete the array in the setup of the firmware: its data are lost. If the setup shows none, run
    mdadm --stop --scan  and then  wipefs --all  on each member, in a rescue system.
    For a mirror, write  raid: 1  under disk: in site.yml.'
        ;;
    esac
}

# Set $disks to all disks of the server; a multipath disk is listed once, by its first path. (Virtual disks
# have one path: two with the same serial number are two disks.)
list_disks() {
    disks=''
    : >"$W/wwids"
    for disk_path in "$R"/sys/block/*; do
        case ${disk_path##*/} in
        loop* | ram* | zram* | sr* | fd* | dm-* | md* | nbd* | mtd* | nvme*c*n* | '*') ;;
        *)
            read_wwids "${disk_path##*/}"
            printf '%s %s\n' "${disk_path##*/}" "$wwids" >>"$W/wwids"
            find_path_names "${disk_path##*/}"
            case ${disk_path##*/}/$path_names in
            [!v]*' '*) ;;
            *) disks="$disks${disks:+ }${disk_path##*/}" ;;
            esac
            ;;
        esac
    done
}

# For an error message: set $disk_lines to a line about each disk, and $disk_advice to what to do if no
# change of site.yml can help.
describe_disks() {
    disk_lines=''
    disk_advice=''
    fixed_seen=no
    usable_seen=no
    for listed in $disks; do
        read_disk "$listed"
        [ "$d_fixed" = no ] || fixed_seen=yes
        [ -n "$d_refusal" ] || usable_seen=yes
        disk_advice=${d_remedy:-$disk_advice}
        [ -z "$d_refusal" ] || d_shared=''
        disk_lines="$disk_lines
        $listed: $d_type, $d_model, serial $d_serial, $d_size${d_refusal:+ - never: $d_refusal}"
        disk_lines="$disk_lines${d_shared:+ - only if by_id or serial names it: $d_shared}"
    done
    [ "$usable_seen" = no ] || disk_advice=''
    [ "$fixed_seen" = yes ] || explain_no_disk
}

# Set $disk_advice to the usual reasons why no disk is seen, and list the controllers without a driver.
explain_no_disk() {
    disk_advice='The installer sees no fixed disk. Usually one of these is the cause:
    - The controller has no RAID volume yet: create one in its setup, or set the disks to JBOD.
    - The mode of the controller is RAID or VMD: choose AHCI, or switch VMD off, in the firmware.
    - This release has no driver for the controller: choose another release.'
    for pci_path in "$R"/sys/bus/pci/devices/*; do
        read_value "$pci_path/class"
        case $value in 0x01*) [ ! -e "$pci_path/driver" ] || continue ;; *) continue ;; esac
        read_value "$pci_path/vendor"
        pci_vendor=${value#0x}
        read_value "$pci_path/device"
        disk_advice="$disk_advice
    Disk controller without a driver: ${pci_path##*/} ($pci_vendor:${value#0x})"
    done
}

# Set $chosen_disk to the disk that the node's selector in site.yml names. Stop unless exactly one disk matches.
select_disk() {
    list_disks
    hits=''
    case $DISK_KIND in
    by_id | by_path)
        find_parent_disk "$R/dev/disk/by-${DISK_KIND#by_}/$DISK_VALUE"
        # The name of a partition does not select its disk.
        [ "$is_whole" = no ] || hits=$disk
        selector_text="/dev/disk/by-${DISK_KIND#by_}/$DISK_VALUE"
        ;;
    device)
        find_parent_disk "$R/dev/$DISK_VALUE"
        [ "$is_whole" = no ] || hits=$disk
        selector_text="/dev/$DISK_VALUE"
        ;;
    serial)
        for candidate in $disks; do
            read_disk "$candidate"
            has_word "$d_serials" "$DISK_VALUE" && hits="$hits${hits:+ }$candidate"
        done
        selector_text="serial number $DISK_VALUE"
        ;;
    *)
        format_size "$DISK_MIN"
        selector_text="type $DISK_TYPE, at least $readable_size"
        format_size "$DISK_MAX"
        [ "$DISK_MAX" -eq 0 ] || selector_text="$selector_text, at most $readable_size"
        for candidate in $disks; do
            read_disk "$candidate"
            # The rule may be meant for a firmware RAID: then it must not select another disk instead.
            if [ -n "$d_remedy" ] && [ -z "$d_shared" ] && disk_has_type_and_size; then
                hits=$candidate
                break
            fi
            disk_fits_rule && hits="$hits${hits:+ }$candidate"
        done
        ;;
    esac
    case $hits in
    '')
        describe_disks
        stop "The install disk of $NODE was not found: $selector_text." "This server has:$disk_lines" \
            "${disk_advice:-Correct disk: of this node in site.yml and rebuild the USB key or ISO.}"
        ;;
    *' '*)
        describe_disks
        stop "Several disks match $selector_text: $hits." "This server has:$disk_lines" \
            'Name one of them in site.yml (by_id, by_path or serial) and rebuild the USB key or ISO.'
        ;;
    esac
    chosen_disk=$hits
    read_disk "$chosen_disk"
    [ -z "$d_refusal" ] || stop "The disk of $NODE, $selector_text, is $chosen_disk: $d_refusal." \
        "It is $d_model, serial $d_serial, $d_size." \
        "${d_remedy:-b2ct never installs on such a disk. Name another one in site.yml.}"
    case $DISK_KIND/$d_shared in
    by_id/* | serial/* | */) ;;
    *)
        stop "The disk of $NODE, $selector_text, is $chosen_disk: $d_shared." \
            "It is $d_model, serial $d_serial, $d_size." \
            "$d_risk. If only this node uses it, name exactly this disk in" \
            'site.yml with by_id or serial, and rebuild the USB key or ISO.'
        ;;
    esac
    check_disk_size
}

# Whether the disk that read_disk has read matches the rule. A rule never selects a disk that other servers
# may be using.
disk_fits_rule() {
    [ -z "$d_refusal" ] && [ -z "$d_shared" ] && disk_has_type_and_size
}

disk_has_type_and_size() {
    [ "$DISK_TYPE" = any ] || [ "$DISK_TYPE" = "$d_type" ] || return 1
    [ "$d_bytes" -ge "$DISK_MIN" ] || return 1
    [ "$DISK_MAX" -eq 0 ] || [ "$d_bytes" -le "$DISK_MAX" ]
}

# Stop if the disk that read_disk has read is too small for the volumes.
check_disk_size() {
    [ $((d_bytes / 1048576)) -ge "$DISK_NEED_MIB" ] && return 0
    format_size $((DISK_NEED_MIB * 1048576))
    stop "Disk $chosen_disk ($d_model, serial $d_serial) has $d_size; the volumes need $readable_size." \
        'Make volumes: in site.yml smaller, or name a larger disk.'
}
