#!/bin/sh
# Update the operating system. OpenNebula's packages are excluded, because they need a database migration.
# Usage: updates.sh refresh | list | install | left-out | restart-needed | missing-modules | skipped-kernel
set -eu
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
cache_file=/var/cache/b2ct-updates
# Exists while the boot loader's default is an older kernel, and says why.
skipped_file=/var/lib/b2ct/skipped-kernel
# Third-party modules that were installed before an update, which may remove them from every kernel.
modules_file=/run/b2ct-modules

# Run a package manager command with the holds of the package_hold role lifted.
without_holds() {
    if [ -x /usr/local/sbin/b2ct-held-packages ]; then set -- /usr/local/sbin/b2ct-held-packages allow "$@"; fi
    "$@"
}

apt_upgrade() {
    pins=$(mktemp)
    trap 'rm -f "$pins"' EXIT
    printf 'Package: opennebula*\nPin: release *\nPin-Priority: -1\n\n' >"$pins"
    [ ! -e /etc/apt/preferences ] || cat /etc/apt/preferences >>"$pins"
    # Unlike dist-upgrade, this removes no package.
    without_holds apt-get upgrade --with-new-pkgs --yes --quiet -o Dir::Etc::Preferences="$pins" -o DPkg::Lock::Timeout=1800 \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

pending() {
    if [ -e /etc/debian_version ]; then
        output=$(apt_upgrade --simulate) || return
        printf '%s\n' "$output" | sed -n 's/^Inst \([^ ]*\).*/\1/p'
    else
        without_holds dnf repoquery --quiet --cacheonly --upgrades --latest-limit=1 --exclude='opennebula*' --queryformat='%{name}'
    fi
}

# Same test and package list as `dnf needs-restarting -r`, which needs a plugin and takes seconds. An install time in the future comes
# from a wrong clock, and is ignored.
changed_since_boot() {
    rpm -q --queryformat '%{INSTALLTIME}\n' glibc linux-firmware systemd dbus dbus-broker dbus-daemon microcode_ctl |
        awk -v boot="$(sed -n 's/^btime //p' /proc/stat)" -v now="$(date +%s)" '$1 + 0 > boot && $1 + 0 <= now { found = 1 } END { exit !found }'
}

# The installed kernels, newest first.
kernels() {
    find /boot -maxdepth 1 -name 'vmlinuz-[1-9]*' -printf '%f\n' | sed 's/^vmlinuz-//; s/\.el[0-9]/ &/' | sort --key=1,1Vr --key=2Vr | tr -d ' '
}

next_kernel() {
    default=$(grubby --default-kernel 2>/dev/null) || default=
    case $default in */vmlinuz-[1-9]*) echo "${default##*/vmlinuz-}" ;; *) kernels | sed -n 1p ;; esac
}

has_module() {
    modprobe --set-version "$1" --show-depends "$2" >/dev/null 2>&1
}

# Print the loaded out-of-tree modules (taint O). Modules that a program loads from its own directory, such as live patches, belong to
# no installed kernel and are skipped.
third_party_modules() {
    awk '/\([A-Z]*O[A-Z]*\)$/ { print $1 }' /proc/modules 2>/dev/null | while read -r loaded; do
        for version in $(kernels); do
            if has_module "$version" "$loaded" || grep -qsxF "$loaded" "$modules_file"; then echo "$loaded"; fi
        done
    done
}

# Print the modules that the next kernel must have: those that b2ct loads at boot, and the loaded ones that come from third parties or
# that b2ct's services use.
needed_modules() {
    {
        cat /etc/modules-load.d/b2ct*.conf || :
        third_party_modules
        awk '$1 ~ /^(drbd|dlm|gfs2|sctp|dm_multipath|dm_thin_pool|iscsi_tcp|br_netfilter|ip_set|wireguard)$/ { print $1 }' /proc/modules
    } 2>/dev/null | grep '^[[:alnum:]]' | sort -u
}

# Print "KERNEL lacks the module NAME" for each one.
missing_modules() {
    for module in $(needed_modules); do
        has_module "$1" "$module" || echo "$1 lacks the module $module"
    done
}

# Make the newest kernel that has all needed modules the default. A repository such as ELRepo rebuilds its modules some days after a
# new kernel, and dnf does not wait for that.
choose_kernel() {
    next=$(next_kernel)
    [ -n "$next" ] || return 0
    [ -e "$skipped_file" ] || [ -n "$(missing_modules "$next")" ] || return 0
    reason=$(missing_modules "$(kernels | sed -n 1p)")
    for kernel in $(kernels); do
        if command -v grubby >/dev/null && [ -z "$(missing_modules "$kernel")" ]; then
            mkdir -p "${skipped_file%/*}"
            [ -z "$reason" ] || echo "$reason" >"$skipped_file"
            grubby --set-default "/boot/vmlinuz-$kernel"
            [ -n "$reason" ] || rm -f "$skipped_file"
            return
        fi
    done
    echo "the kernel $(missing_modules "$next"); install the module, or remove that kernel"
    return 1
}

case $1 in
refresh)
    if [ -e /etc/debian_version ]; then apt-get update --quiet --error-on=any; else dnf makecache --assumeyes --quiet --refresh; fi
    ;;
list)
    # The query takes seconds, so its result is cached until the packages or package lists change.
    state=$(stat --format=%n%y /var/lib/dpkg/status /var/lib/apt/lists /etc/apt/preferences* /var/lib/rpm/ /var/lib/rpm/rpmdb.sqlite \
        /var/lib/rpm/Packages /var/cache/dnf/*.solv 2>/dev/null | cksum)
    if [ "$(head -n 1 "$cache_file" 2>/dev/null)" != "$state" ]; then
        names=$(pending)
        printf '%s\n' "$state" "$names" >"$cache_file.$$"
        mv "$cache_file.$$" "$cache_file"
    fi
    sed 1d "$cache_file"
    ;;
install)
    modules=$(third_party_modules)
    [ -z "$modules" ] || echo "$modules" >"$modules_file"
    if [ -e /etc/debian_version ]; then
        # Finish an installation that a power cut interrupted. If another process has dpkg's lock, this fails, and apt waits for the lock.
        dpkg --configure --pending --force-confdef --force-confold || :
        apt_upgrade
    else
        # ELRepo's newest module may need a kernel that the distribution does not have yet. "left-out" names such packages.
        without_holds dnf upgrade --assumeyes --nobest --exclude='opennebula*'
    fi
    choose_kernel
    ;;
left-out) [ -e /etc/debian_version ] || pending ;;
restart-needed)
    newest=$(kernels | sed -n 1p)
    if [ -e "$skipped_file" ] && [ -n "$(missing_modules "$newest")" ]; then newest=$(next_kernel); fi
    newest=${newest%%.el[0-9]*}
    case $(uname -r) in "$newest" | "$newest".el*) ;; *) [ -z "$newest" ] || echo 'a new kernel' ;; esac
    if [ -e /run/reboot-required ] || { [ ! -e /etc/debian_version ] && changed_since_boot; }; then echo 'updated packages'; fi
    ;;
missing-modules)
    next=$(next_kernel)
    [ -z "$next" ] || missing_modules "$next"
    ;;
skipped-kernel) [ ! -e "$skipped_file" ] || cat "$skipped_file" ;;
*) exit 64 ;;
esac
