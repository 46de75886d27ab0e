# --- Functions specific to Anaconda ---------------------------------------------------------------
# Its environment lacks stty, and on EL 6 od, but it has Python: version 2 on EL 6 and 7, and on EL 8 one
# that is not in PATH.

# Set $python to the installer's Python interpreter.
find_python() {
    for python in python3 "$R/usr/libexec/platform-python" python; do
        ! command -v "$python" >/dev/null 2>&1 || return 0
    done
    stop 'This installer has no Python: please report it.'
}

# Discard the keystrokes that were typed before a question. Status 1: that failed.
flush_input() {
    "$python" -ES -c 'import termios; termios.tcflush(3, termios.TCIFLUSH)'
}

# read_lvm DEVICE: set $lvm_group, $lvm_id and $lvm_tags from the metadata of an LVM physical volume. In
# LVM2's on-disk format the label is in sector 1, and the header at byte 4096 points to the current metadata
# text. Reading it directly needs no LVM tools, and touches no other disk.
read_lvm() {
    ! read_array "$1" || return 0
    lvm_group=''
    lvm_tags=''
    dd if="$1" bs=8 skip=64 count=1 2>/dev/null | grep LABELONE >/dev/null || return 0
    "$python" -ES -c 'import os, struct, sys
device = open(sys.argv[1], "rb")
device.seek(4096 + 40)
device.seek(4096 + struct.unpack("<Q", device.read(8))[0])
os.write(1, device.read(8192))' "$1" 2>/dev/null >"$W/sector"
    parse_lvm_metadata
}

# Set $disk_name to Anaconda's name for the chosen disk. For a multipath disk, Anaconda uses the multipath
# device, and refuses a boot loader on a single path. EL 6 has no multipathd in the installer: Anaconda sets
# up multipath later by itself, and accepts the name of any path.
find_disk_name() {
    disk_name=$chosen_disk
    find_multipath_device "$chosen_disk"
    if [ -n "$multipath_device" ]; then
        read_value "$R/sys/block/$multipath_device/dm/name"
        disk_name=$value
        return 0
    fi
    find_path_names "$chosen_disk"
    case $path_names in
    *' '*)
        ! command -v multipathd >/dev/null 2>&1 ||
            stop "Disk $chosen_disk is seen on several paths, $path_names, and multipath has not joined them." \
                "It is $d_model, serial $d_serial, $d_size." \
                'Restart the server. If that does not help, connect only one path during the installation.'
        ;;
    esac
}

# Write the switch and port that each NIC is connected to into $W/switch-NIC and $W/port-NIC. A switch with
# LLDP (IEEE 802.1AB) sends both every 30 seconds.
listen_for_lldp() {
    set --
    while read -r nic_name _; do
        read_value "$R/sys/class/net/$nic_name/carrier"
        link=$value
        read_value "$R/sys/class/net/$nic_name/ifindex"
        [ "$link" != 1 ] || [ -z "$value" ] || set -- "$@" "$nic_name=$value"
    done <"$W/fixed"
    [ $# -gt 0 ] || return 0
    announce 'listening to the switches, for up to 32 seconds'
    "$python" -ES -c 'import select, socket, struct, sys, time

def identifier(value, address):
    """Return the text after the first byte, which says whether it is a MAC address."""
    if value[:1] == address:
        return ":".join("%02x" % byte for byte in value[1:]).encode()
    return value[1:]

listening, end = {}, time.time() + 32
for nic, index in [word.split("=") for word in sys.argv[2:]]:
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x88CC))
    link.bind((nic, 0x88CC))
    # SOL_PACKET, PACKET_ADD_MEMBERSHIP: the NIC drops frames to this address otherwise.
    group = struct.pack("iHH8s", int(index), 0, 6, b"\x01\x80\xc2\x00\x00\x0e")
    link.setsockopt(263, 1, group)
    listening[link] = nic
while listening and time.time() < end:
    for link in select.select(list(listening), [], [], 1)[0]:
        frame, place, values = bytearray(link.recv(2048)), 14, {1: b"", 2: b""}
        while place + 2 <= len(frame):
            size = (frame[place] & 1) << 8 | frame[place + 1]
            values[frame[place] >> 1] = frame[place + 2 : place + 2 + size]
            place += 2 + size
        port = identifier(values[2], b"\3")
        if values[2][:1] == b"\3":
            port = values.get(4) or port
        nic = listening.pop(link)
        for name, value in (("switch", values.get(5) or identifier(values[1], b"\4")), ("port", port)):
            with open("%s/%s-%s" % (sys.argv[1], name, nic), "wb") as file:
                file.write(value + b"\n")
' "$W" "$@" || log 'the switches could not be listened to'
}
