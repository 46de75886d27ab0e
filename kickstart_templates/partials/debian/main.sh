# --- The five steps of the installation --------------------------------------------------------------
# The installer runs this script once for each of them, with the name as argument:
# early: before the first question: find out which node this is, and bring up its network.
# disk:  the disks are known: choose one, check that it may be erased, and give partman its answers.
# base:  the base system is installed: copy the site's certificate authorities into it.
# late:  all packages are installed: write files and accounts, and tag the volume group.
# last:  the installer has copied its logs: check that no copy of the preseed is left.
# A USB key with system images runs two steps instead:
# nodes: in the initrd: print the nodes of this release that the server matches.
# image: in the system image: do all of the installation, and call the last two steps above.

# The installer writes its questions to descriptor 3 and reads the answers from 0. Our dialog uses 3
# too, so both are moved to 8 and 7.
exec 7<&0 8>/dev/null </dev/null
if (: >&3) 2>/dev/null; then exec 8>&3 3>&-; fi

# save_state NAME...: save variables for the following steps.
save_state() {
    for variable_name; do
        eval "value=\${$variable_name-}"
        value=$(printf '%s' "$value" | sed "s/'/'\\\\''/g")
        printf "%s='%s'\n" "$variable_name" "$value" >>"$W/state"
    done
}

# Load the variables that earlier steps have saved.
load_state() {
    [ -f "$W/state" ] || stop 'The first part of this script has not run: please report this.'
    # shellcheck source=/dev/null
    . "$W/state"
}

# Set $kickstart_sha256 and $kickstart_short from the preseed, as hash_kickstart does from a kickstart.
hash_preseed() {
    kickstart_sha256=$(sha256sum "$R/preseed.cfg" | cut -d' ' -f1)
    kickstart_short=$(printf '%s' "$kickstart_sha256" | cut -c1-16)
}

# Write all files and debconf answers for this server, with the disk $chosen_disk.
write_server_config() {
    : >"$W/names.sed"
    : >"$W/keep.sed"
    : >"$W/files"
    fill_in_server
    common_files
    if [ "$known" = yes ]; then
        # shellcheck disable=SC2086 # one word per NIC
        resolve_nics $NODE_CARDS
        node_files "$NODE"
        return 0
    fi
    fill_in hostname "$host_name"
    fill_in card "$install_nic"
    fill_in mac "$install_mac"
    fill_in address "$address"
    fill_in gateway "$gateway"
    fill_in dns "$dns"
    keep "$method"
    [ -z "$gateway" ] || keep gateway
    profile_files "$kind"
}

# Make the USB key read-only, whenever it appears: the installer looks for drivers on every medium, and
# mounts it for writing. Debian 12 has already mounted it while it looked for the preseed.
protect_medium() {
    mkdir -p "$R/etc/udev/rules.d"
    printf '%s\n' "ENV{ID_FS_LABEL}==\"$LABEL\", RUN+=\"/sbin/blockdev --setro \$devnode\"" \
        >"$R/etc/udev/rules.d/99-b2ct.rules"
    ! grep -q ' /media ' "$R/proc/mounts" || umount "$R/media"
    udevadm control --reload >/dev/null 2>&1
    udevadm trigger --subsystem-match=block --action=change >/dev/null 2>&1
}

# Find out which node this is, and set $known to yes or no. An unknown server is recorded on the USB key.
identify_server() {
    read_server_identity
    choose_node
    if [ -n "$NODE" ]; then
        known=yes
        kind=$NODE_KIND
        host_name=$NODE
        announce "this server is $NODE of site $SITE"
    else
        known=no
        record_server
    fi
}

nodes() {
    kernel_argument b2ct.ask
    [ "$value" != 1 ] || return 0
    kernel_argument b2ct.node
    if [ -n "$value" ]; then
        ! has_word "$NODES" "$value" || printf '%s\n' "$value"
        return 0
    fi
    read_server_identity
    match_nodes
    printf '%s\n' "$matched"
}

early() {
    trap unexpected_end EXIT
    rm -f "$W/state"
    log "b2ct $VERSION, site $SITE, $RELEASE"
    hash_preseed
    protect_medium
    udevadm settle >/dev/null 2>&1
    identify_server
    if [ "$known" = no ]; then
        begin_dialog
        introduce_server
        choose_role
        profile_facts "$kind"
        choose_host_name
        choose_network
        print_dialog "The question about the disk follows in some minutes, when the installer has found the disks."
    fi
    chosen_disk=not-yet-known
    write_server_config
    [ "$known" = no ] || check_hardware
    bring_up_network
    save_state kickstart_sha256 kickstart_short known kind host_name NODE NODE_CARDS
    save_state install_nic install_mac method address gateway dns
    save_state server_model server_serial consoles dialog
    ! mirror_has_date_error || warn_of_clock
    finished=yes
}

# Whether the mirror's certificate is invalid at this server's date. The installer only says "Bad archive mirror".
mirror_has_date_error() {
    case $MIRROR in https://*) ;; *) return 1 ;; esac
    is_date_error "$(wget -T 10 -t 1 -O /dev/null "$MIRROR/" 2>&1)"
}

# Warn that the clock may be wrong, but continue: an installer that has its components on the medium asks a
# time server before it needs the mirror.
warn_of_clock() {
    open_consoles
    print_consoles "b2ct: the certificate of $MIRROR is not valid at this date."
    print_consoles "    $(clock_advice)"
    print_consoles "    Press Enter to go on, or wait $ASK_TIMEOUT seconds."
    wait_enter "$ASK_TIMEOUT"
    close_consoles
}

# Like `stop`, for errors after the disk has been changed. If the step `disk` fails, the server restarts;
# after the others the installer shows its own message about a failed command.
fail() {
    announce "*** $*"
    [ "$step" != disk ] || sleep 120
    exit 1
}

# hook FILE STEP: let the installer run a step for which no preseed command exists.
hook() {
    mkdir -p "${1%/*}"
    printf '%s\n' '#!/bin/sh' "exec sh '$W/script' $2" >"$1"
    chmod 755 "$1" || fail "the step $2 could not be prepared"
}

# Erase the old content of the disk ourselves, after the consent: partman looks for old volume groups by
# the beginning of a disk's name, and would take those of sdaa for those of sda. So the preseed answers
# its questions about old LVM and RAID with no.
clear_disk() {
    [ "$content" != blank ] || return 0
    for part_path in "$R/sys/block/$chosen_disk/$chosen_disk"*; do
        [ -e "$part_path/partition" ] || continue
        clear_ends "$R/dev/${part_path##*/}" "$part_path"
    done
    clear_ends "$R/dev/$chosen_disk" "$R/sys/block/$chosen_disk"
    blockdev --rereadpt "$R/dev/$chosen_disk" ||
        fail "disk $chosen_disk is in use: its old partitions are still there"
    udevadm settle >/dev/null 2>&1
    log "cleared $chosen_disk: $content_text"
}

# clear_ends DEVICE SYSFS_FOLDER: overwrite the first and the last 4 MiB, which hold partition tables
# and the signatures of file systems, LVM and every version of RAID.
clear_ends() {
    read_value "$2/size"
    ends_tail=$((${value:-0} - 8192))
    [ "$ends_tail" -gt 0 ] || ends_tail=0
    dd if=/dev/zero of="$1" bs=1048576 count=4 2>/dev/null
    dd if=/dev/zero of="$1" bs=512 seek="$ends_tail" count=8192 2>/dev/null
    sync
}

disk() {
    trap unexpected_end EXIT
    load_state
    ! mirror_has_date_error || stop "The certificate of $MIRROR is not valid at this date." "$(clock_advice)"
    find_medium
    if [ "$known" = yes ]; then
        saved_nics=$NODE_CARDS
        node_facts "$NODE"
        NODE_CARDS=$saved_nics
        if [ -n "$DISK_ROWS" ] || [ -e "$W/options" ]; then
            stop "Debian's installer cannot install $NODE: site.yml has raid:, disks: or mount options: for it." \
                "Use a USB key or ISO with a system image: b2ct usb image $SITE --all --from image"
        fi
        select_disk
        check_boot_disks "$chosen_disk"
        guard_disk
    else
        profile_facts "$kind"
        # Its disks were not known yet when it was recorded.
        record_server
        check_hardware
        open_dialog
        while :; do
            choose_disk
            last_screen && break
        done
    fi
    write_server_config
    finished=yes
    clear_disk
    debconf-set-selections "$W/answers.cfg" <&7 3>&8 ||
        fail 'the installer does not take the answers about the disk: please report it'
    save_state chosen_disk
    hook "$R/usr/lib/post-base-installer.d/02b2ct" base
    # The installer's script save-logs copies its logs after all late commands, and ours must run after
    # it. It is written now, because the installer lists its last scripts before it runs the first.
    hook "$R/usr/lib/finish-install.d/94zz-b2ct" last
    announce "installing on $chosen_disk ($d_model, serial $d_serial, $d_size)"
}

# Copy the site's certificate authorities, *.crt in the installer's initrd, into the new system. The
# installer does so only for an https:// mirror, but our other repositories use https:// too.
base() {
    umask 022
    T=$R/target
    place_kernel_arguments
    for ca_file in "$R"/etc/ssl/certs/*.crt; do
        [ -f "$ca_file" ] || continue
        mkdir -p "$T/usr/local/share/ca-certificates"
        cp "$ca_file" "$T/usr/local/share/ca-certificates/" || fail "$ca_file could not be copied"
        log "the new system trusts ${ca_file##*/}"
    done
    [ ! -d "$T/usr/local/share/ca-certificates" ] || chroot "$T" update-ca-certificates ||
        fail 'update-ca-certificates failed in the new system'
}

# Copy the node's kernel arguments into the new system, which must happen before GRUB's menu is written.
place_kernel_arguments() {
    [ -d "$W/root/etc/default/grub.d" ] || return 0
    { mkdir -p "$T/etc/default/grub.d" && cp "$W"/root/etc/default/grub.d/* "$T/etc/default/grub.d/"; } ||
        fail 'the kernel arguments could not be written'
}

# Run install.script in the new system, with /dev, /proc and /sys: Debian's installer has not mounted all of them.
run_own_script() {
    announce 'the script of the site runs'
    mounted=''
    for folder in dev proc sys; do
        grep -q " $T/$folder " "$R/proc/mounts" && continue
        mount -o bind "$R/$folder" "$T/$folder" || fail "$folder could not be mounted in the new system"
        mounted="$mounted $folder"
    done
    own_script
    own_status=$?
    for folder in $mounted; do umount "$T/$folder"; done
    [ "$own_status" -eq 0 ] || fail 'the script of the site (install.script) has failed'
}

late() {
    load_state
    umask 022
    T=$R/target
    while read -r mode path; do
        if ! { mkdir -p "$T${path%/*}" && cp "$W/root$path" "$T$path" && chmod "$mode" "$T$path"; }; then
            fail "$path could not be written"
        fi
    done <"$W/files"
    now=$(date -u +%Y-%m-%dT%H:%M:%SZ)
    sed -i "s/\"installed_at\": null/\"installed_at\": \"$now\"/" "$T/etc/b2ct/installed.json" ||
        fail 'installed.json could not be written'
    mkdir -p "$T/var/log/b2ct" && chmod 700 "$T/var/log/b2ct" && cp "$W/log" "$T/var/log/b2ct/install.log"
    # partman has written a label on the volumes that must be empty.
    if [ -f "$W/raw" ]; then
        while read -r volume group; do
            dd if=/dev/zero of="/dev/${group:-$GROUP}/$volume" bs=1048576 count=4 2>/dev/null ||
                fail "volume $volume could not be emptied"
        done <"$W/raw"
    fi
    # shellcheck disable=SC2086 # one word a group
    vgchange --addtag "b2ct-site-$SITE" --addtag "b2ct-kickstart-$kickstart_short" ${VOLUME_GROUPS:-$GROUP} ||
        fail 'the volume group could not be tagged'
    fetch_keys
    setup_target || fail 'the new system could not be set up'
    [ "${OWN_SCRIPT-}" != yes ] || run_own_script
    announce "$host_name is installed; the logs are cleaned next"
}

last() {
    load_state
    umask 022
    T=$R/target
    rm -rf "$T/var/log/installer/cdebconf"
    chroot "$T" /usr/libexec/b2ct/check-scrub || fail 'a copy of the preseed is left on the disk'
    sed -i 's/"scrubbed": false/"scrubbed": true/' "$T/etc/b2ct/installed.json" ||
        fail 'installed.json could not be written'
    [ "${image_follows-}" = yes ] || announce_ready
}

announce_ready() {
    announce "$host_name is ready; remove the medium when the server restarts"
}

step=$1
case $step in
early | disk | base | late | last | nodes) "$step" ;;
image)
    # shellcheck source=/dev/null
    . "$R/b2ct/install.sh"
    image
    ;;
*) fail "unknown step $step" ;;
esac
