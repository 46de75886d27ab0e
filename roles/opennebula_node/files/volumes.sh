#!/bin/sh
# Managed by b2ct. Keeps a rebooted host from activating the logical volumes of VMs that now run elsewhere.
#
# At boot, OpenNebula's cron job activates the volumes of each VM folder whose file .host names this host. A thin pool
# that is active on two hosts gets corrupted. So "hold" renames these files first, and the front-end decides later.
#
# Usage, as oneadmin: b2ct-volumes hold | held | activate DATASTORE_ID/VM_ID | forget DATASTORE_ID/VM_ID
set -eu
PATH=$PATH:/usr/sbin:/sbin
cd "${DATASTORES:-/var/lib/one/datastores}" 2>/dev/null || exit 0
held=.host.held

# Short names are compared, because the domain may not resolve this early in the boot.
names_this_host() {
    [ -f "$1" ] && [ "$(cut -d . -f 1 "$1")" = "$(uname -n | cut -d . -f 1)" ]
}

# Print the links to volumes in a VM's folder.
links() {
    find "$1/" -maxdepth 1 -name 'disk.*' -lname '/dev/*'
}

is_active() {
    for link in $(links "$1"); do
        if [ -e "$link" ]; then return 0; fi
    done
    return 1
}

case ${1:-} in
hold)
    status=0
    for file in */*/.host; do
        if names_this_host "$file" && ! is_active "${file%/*}"; then mv "$file" "${file%/*}/$held" || status=1; fi
    done
    exit $status
    ;;
held)
    for file in */*/"$held"; do
        if ! names_this_host "$file"; then
            continue
        elif [ -e "${file%/*}/.host" ]; then
            # OpenNebula has activated the volumes since then: here, or on a host that shares the folder.
            rm -f "$file"
        else
            echo "${file%/*}"
        fi
    done
    ;;
activate)
    names_this_host "$2/$held" || exit 0
    sudo -n lvscan >/dev/null
    for link in $(links "$2"); do
        sudo -n lvchange -K -ay "$(readlink "$link")"
    done
    mv "$2/$held" "$2/.host"
    ;;
forget)
    names_this_host "$2/$held" || exit 0
    # A later relaunch onto this host fails if the old links exist. In a shared folder they are still in use.
    case $(stat --file-system --format=%T "$2") in
    ext2/ext3 | xfs | btrfs | tmpfs | overlayfs) links "$2" | xargs -r rm -f ;;
    esac
    rm -f "$2/$held"
    ;;
*) exit 64 ;;
esac
