# --- A VM whose disk becomes the worker image -----------------------------------------------------
LABEL=OEMDRV

# site.yml lists no disk of a VM as shared.
shared_by_site() {
    shared_place=''
}

# Set the network placeholders from the VM's context CD, which has lines such as ETH0_IP='10.0.0.5'.
# OpenNebula has no DHCP.
read_context() {
    mkdir -p "$W/context"
    mount -o ro "$R/dev/disk/by-label/CONTEXT" "$W/context" ||
        stop 'This is not an OpenNebula VM: it has no CD with the label CONTEXT.' \
            'This ISO builds a worker image. For a server, use the USB key or ISO of its node.'
    for wanted in card=MAC address=IP netmask=MASK gateway=GATEWAY dns=DNS mtu=MTU; do
        value=$(sed -n "s/^ETH0_${wanted#*=}='\(.*\)'$/\1/p" "$W/context/context.sh" | sed 's/  */,/g')
        case $wanted$value in
        mtu=MTU) value=1500 ;;
        "$wanted")
            stop "OpenNebula gives this VM no ETH0_${wanted#*=}." \
                'The installer needs an IPv4 address, a gateway and a name server. Use a network that has them,' \
                'and write  CONTEXT = [ NETWORK = "YES" ]  into the template of the VM.'
            ;;
        esac
        fill_in "${wanted%%=*}" "$value"
    done
    umount "$W/context"
}

# Set $disks to the VM's only disk. It must be blank, because this ISO erases nothing.
find_empty_disk() {
    find_medium
    list_disks
    describe_disks
    case $disks in
    '' | *' '*) stop 'The VM must have exactly one disk, besides its CDs.' "It has:${disk_lines:- none}" ;;
    esac
    examine_disk "$disks"
    [ "$content" = blank ] || stop "Disk $disks is not blank. On it: $content_text" \
        'If this VM was installed already, let it start from its disk. Otherwise give it a new, empty one.'
}

# Write the kickstart fragments for the network and the disk.
worker_files() {
    put network.ks \
        'network --device=@{card} --bootproto=static --ip=@{address} --netmask=@{netmask} --gateway=@{gateway} --nameserver=@{dns} --mtu=@{mtu} --noipv6 --onboot=yes --activate'
    # The last partition is that of /, which cloud-init enlarges.
    put storage.ks \
        'ignoredisk --only-use=@{disk}' \
        'zerombr' \
        'clearpart --all --initlabel --drives=@{disk}' \
        'reqpart' \
        'part / --fstype=xfs --size=4096 --grow --ondisk=@{disk}' \
        'bootloader --location=mbr --boot-drive=@{disk} --timeout=1 --append="console=tty0 console=ttyS0,115200n8"'
}

install_worker() {
    trap unexpected_end EXIT
    : >"$W/names.sed"
    : >"$W/keep.sed"
    find_python
    read_context
    find_empty_disk
    fill_in disk "$disks"
    worker_files
    announce "installing an image for virtual workers on $disks"
    finished=yes
    close_consoles
}

install_worker
