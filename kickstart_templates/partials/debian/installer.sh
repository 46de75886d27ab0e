# --- Functions specific to Debian's installer -----------------------------------------------------
# Its environment has no Python, but busybox with stty. The LVM tools are there before the partitioner asks
# for a disk.

# Discard the keystrokes that were typed before a question. Status 1: that failed.
flush_input() {
    saved_terminal=$(stty -g <&3) && stty -icanon min 0 time 0 <&3 || return 1
    dd bs=4096 count=1 <&3 >/dev/null 2>&1
    stty "$saved_terminal" <&3
}

# read_lvm DEVICE: set $lvm_group, $lvm_id and $lvm_tags for the volume group of an LVM physical volume, and
# $lvm_disks to the number of disks that it spans.
read_lvm() {
    ! read_array "$1" || return 0
    lvm_group=''
    lvm_tags=''
    lvm_disks=''
    lvm_label=$(dd if="$1" bs=8 skip=64 count=1 2>/dev/null | tr -cd 'A-Za-z')
    [ "$lvm_label" = LABELONE ] || return 0
    lvm_group=$(pvs --noheadings -o vg_name "$1" 2>/dev/null | tr -d ' ')
    lvm_group=${lvm_group:-unreadable}
    # pvs, not vgs: vgs leaves out groups whose name exists twice.
    lvm_tags=$(pvs --noheadings -o vg_tags "$1" 2>/dev/null | tr -d ' ' | tr ',' ' ')
    lvm_id=$(pvs --noheadings -o vg_uuid "$1" 2>/dev/null | tr -d ' ')
    lvm_disks=$(pvs --noheadings -o pv_count "$1" 2>/dev/null | tr -d ' ')
}

# Set $disk_name to the installer's name for the chosen disk. It uses a single path: multipath is off unless
# the preseed answers a question about it.
find_disk_name() {
    disk_name=$chosen_disk
}

# Nothing in this installer can receive LLDP frames.
listen_for_lldp() {
    :
}
