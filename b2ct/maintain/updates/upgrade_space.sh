# shellcheck shell=sh
# Print the space that new OpenNebula packages need. b2ct appends further calls of need, which
# use kib and $size.
# need FOLDER KIB prints the device, its free blocks, their size, KIB and FOLDER.
need() {
    existing=$1
    until [ -e "$existing" ]; do
        existing=$(dirname "$existing")
    done
    echo "$(stat -L -c %d "$existing") $(stat -f -c '%a %S' "$existing") $2 $1"
}

# kib PATH prints its size in KiB; 0 if it does not exist.
kib() {
    du -sLk "$1" 2>/dev/null | awk '{ sum += $1 } END { print sum + 0 }'
}

installed_kib() {
    if [ -e /etc/debian_version ]; then
        dpkg-query --show --showformat='${Installed-Size}\n' 'opennebula*' |
            awk '{ sum += $1 } END { printf "%d", sum }'
    else
        rpm -qa --qf '%{SIZE}\n' 'opennebula*' |
            awk '{ sum += $1 } END { printf "%d", sum / 1024 }'
    fi
}

size=$(installed_kib)
need /usr "$size"
need /var/cache $((size / 2))
