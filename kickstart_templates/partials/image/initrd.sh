# The initrd's init sources this file because of boot=b2ct (initramfs-tools(7)). Instead of a root file
# system it mounts a system image from the USB key, and starts the installation in it.
#
# /b2ct has a folder for each release on the USB key, with the preseed and the facts of its image. The
# script in a preseed knows the nodes of its release. It also runs in this initrd, to find out which image
# the server gets.

b2ct_remedy='Write the USB key again (b2ct usb write), or use another one. For an ISO, rebuild it and insert it again.'

# b2ct_print LINE...: print on every active console.
b2ct_print() {
    # shellcheck disable=SC2013 # words, not lines
    for console in $(cat /sys/class/tty/console/active); do
        printf 'b2ct: %s\r\n' "$@" >"/dev/$console"
    done
}

# b2ct_stop LINE...: show an error, wait for Enter, and reboot.
b2ct_stop() {
    b2ct_print '' '*** This medium cannot install. No disk has been changed. ***' "$@" 'Press Enter to restart.'
    read -r _ </dev/console
    reboot -f
}

# Set $device to the device with the label $LABEL. Status 1: there is none. The initrd's udev does not read
# the labels of CDs.
b2ct_find_medium() {
    for device in "/dev/disk/by-label/$LABEL" /dev/sr*; do
        [ "$(blkid -p -s LABEL -o value "$device" 2>/dev/null)" != "$LABEL" ] || return 0
    done
    return 1
}

# Wait up to 60 seconds for the medium, and mount it on /run/b2ct/key. It is a USB key with FAT, or an ISO:
# on a CD, on a BMC's virtual CD, or on a USB key.
b2ct_mount_medium() {
    modprobe -q -a usb_storage uas sr_mod isofs vfat nls_cp437 nls_ascii nls_iso8859-1 loop squashfs overlay
    seconds_left=60
    until b2ct_find_medium; do
        [ "$seconds_left" -gt 0 ] || b2ct_stop "The USB key or ISO with the label $LABEL is not found." \
            'Plug the USB key into another port. Check that a virtual CD is still connected.'
        seconds_left=$((seconds_left - 1))
        sleep 1
    done
    mkdir -p /run/b2ct/key /run/b2ct/system /run/b2ct/memory
    # The script looks for the device's own name in /proc/mounts.
    mount -t "$(blkid -p -s TYPE -o value "$device")" -o ro "$(readlink -f "$device")" /run/b2ct/key ||
        b2ct_stop 'It cannot be read.' "$b2ct_remedy"
}

# b2ct_write_script RELEASE ROOT: extract the script from that release's preseed to ROOT/tmp/b2ct/script.
b2ct_write_script() {
    mkdir -p "$2/tmp/b2ct"
    sed -n 's/^#b2ct|//p' "/b2ct/$1/preseed.cfg" >"$2/tmp/b2ct/script"
}

# Set $release to that of the node which this server matches, or else to $USUAL_RELEASE.
b2ct_choose_release() {
    # With many disks it can take minutes until the NICs appear. Without them the server is not recognised.
    udevadm settle --timeout=600
    release=$USUAL_RELEASE
    matched=''
    for folder in /b2ct/*/; do
        folder=${folder%/}
        b2ct_write_script "${folder##*/}" ''
        nodes=$(sh /tmp/b2ct/script nodes) || b2ct_stop 'Its script has failed. Please report this.'
        [ -n "$nodes" ] || continue
        [ -z "$matched" ] || b2ct_stop "This server matches several nodes of site.yml: $matched $nodes." \
            'Correct serial: and macs: in site.yml and rebuild the USB key or ISO.'
        matched=$nodes
        release=${folder##*/}
    done
}

# Verify the image's checksum. No program of the image runs, and no disk is touched, before that.
b2ct_check_image() {
    b2ct_print 'checking the system image on this medium'
    sha256=$(sha256sum "$IMAGE")
    [ "${sha256%% *}" = "$IMAGE_SHA256" ] || b2ct_stop \
        'Its system image is damaged, or not the one that belongs to it.' \
        "SHA256 found:    ${sha256%% *}" "SHA256 expected: $IMAGE_SHA256" \
        "$b2ct_remedy"
}

# Mount the image on $rootmnt, with a writable overlay in memory.
b2ct_mount_image() {
    loop=$(losetup -f)
    layers=lowerdir=/run/b2ct/system,upperdir=/run/b2ct/memory/new,workdir=/run/b2ct/memory/work
    {
        losetup -r "$loop" "$IMAGE" && mount -t squashfs -o ro "$loop" /run/b2ct/system &&
            mount -t tmpfs -o mode=755 tmpfs /run/b2ct/memory &&
            mkdir /run/b2ct/memory/new /run/b2ct/memory/work &&
            mount -t overlay -o "$layers" overlay "$rootmnt"
    } || b2ct_stop 'Its system image cannot be mounted. Please report this.'
    for folder in dev proc sys run; do
        mount -o rbind "/$folder" "$rootmnt/$folder"
    done
}

# The entry point that initramfs-tools calls. It installs and reboots, and never returns.
mountroot() {
    # shellcheck source=/dev/null
    . /b2ct/key
    b2ct_mount_medium
    b2ct_choose_release
    # shellcheck source=/dev/null
    . "/b2ct/$release/image"
    b2ct_check_image
    b2ct_mount_image
    cp -r "/b2ct/$release" "$rootmnt/b2ct"
    cp "/b2ct/$release/preseed.cfg" "$rootmnt/"
    b2ct_write_script "$release" "$rootmnt"
    chroot "$rootmnt" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin TERM=linux HOME=/root \
        bash /tmp/b2ct/script image >"$rootmnt/tmp/b2ct/output" 2>&1 </dev/null
    sync
    reboot -f
}
