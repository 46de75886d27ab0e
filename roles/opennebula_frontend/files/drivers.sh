#!/bin/sh
# Compare OpenNebula's files in /var/lib/one with the installed packages.
# If that folder is a volume of an HA pair, a package that is installed on the standby puts its files below the mount point.
# Usage: drivers.sh check     prints "missing PATH" or "changed PATH" for each difference, and "release X" for another release
#        drivers.sh repair    copies them from below the mount point to the volume, and prints their paths
set -eu
export LC_ALL=C
home=/var/lib/one
version_file=$home/remotes/VERSION

installed=$(dpkg-query --show --showformat='${Version}' opennebula 2>/dev/null || rpm -q --queryformat '%{VERSION}' opennebula)
# Keep only X.Y.Z: OpenNebula's manual tells admins who edit a probe to append a fourth number to VERSION.
release_number() { grep --no-messages --only-matching --max-count=1 -E '^[0-9]+\.[0-9]+\.[0-9]+' "$@" || :; }
installed=$(echo "$installed" | release_number)
on_volume=$(release_number $version_file)

differences() {
    if [ -e /etc/debian_version ]; then verify='dpkg --verify'; else verify='rpm --verify --nodeps --noscripts'; fi
    # Ignore the drivers' settings in remotes/etc, which admins may edit.
    $verify opennebula opennebula-common | sed -n -e "s|^missing .* \($home/\)|missing \1|p" \
        -e "\| $home/remotes/etc/|d" -e "s|^..5[^ ]*  *\($home/remotes/\)|changed \1|p" | sed "\| $home/datastores|d"
}

copy() {
    original=$bind_mount/one${1#"$home"}
    [ -e "$original" ] || [ -L "$original" ] || return 0
    # oneadmin could have replaced a folder by a link.
    case $(realpath --canonicalize-missing "${1%/*}")/ in "$home"/*) ;; *) return 0 ;; esac
    if [ -d "$original" ] && [ ! -L "$original" ]; then
        [ ! -L "$1" ] || return 0
        mkdir -p "$1"
        chown --reference="$original" "$1"
        chmod --reference="$original" "$1"
    else
        mkdir -p "${1%/*}"
        cp --archive --no-target-directory --remove-destination "$original" "$1.b2ct-new"
        mv --no-target-directory "$1.b2ct-new" "$1"
    fi
    echo "$1"
}

repair() {
    mountpoint -q $home || return 0
    # If the other node has newer packages, this one needs them too.
    printf '%s\n' "$on_volume" "$installed" | sort --version-sort --check=quiet || return 0
    listing=$(differences)
    # Within one release, a changed driver is an admin's edit.
    [ "$on_volume" != "$installed" ] || listing=$(printf '%s\n' "$listing" | sed '/^changed/d')
    [ -n "$listing" ] || return 0
    bind_mount=$(mktemp --directory /run/b2ct-drivers.XXXXXX)
    # A bind mount leaves out the mounts below it.
    mount --bind --make-private ${home%/*} "$bind_mount"
    trap 'umount "$bind_mount" && rmdir "$bind_mount"' EXIT
    # After an upgrade on the active node, the files below the mount point are those of the old release.
    hidden_version=$(release_number "$bind_mount/one/remotes/VERSION")
    [ "${hidden_version:-$installed}" = "$installed" ] || return 0
    printf '%s\n' "$listing" | while read -r _ path; do
        [ "$path" = $version_file ] || copy "$path"
    done
    # The package's post-install script creates this file, so verifying the package does not report it.
    [ -e $home/.ssh/config ] || { copy $home/.ssh >/dev/null; copy $home/.ssh/config; }
    # Copy VERSION last, so that an interrupted repair is repeated.
    sync --file-system $home
    case $listing in *" $version_file"*) copy $version_file ;; esac
}

case $1 in
check)
    differences
    [ "${on_volume:-$installed}" = "$installed" ] || echo "release $on_volume"
    ;;
repair) repair ;;
*) exit 64 ;;
esac
