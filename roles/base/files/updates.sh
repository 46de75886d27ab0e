#!/bin/sh
# The updates of the system. OpenNebula's packages are left out: they need a migration of its database.
# Usage: updates.sh refresh | list | install | restart-needed
set -eu
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
cache=/var/cache/b2ct-updates

apt_upgrade() {
    pins=$(mktemp)
    trap 'rm -f "$pins"' EXIT
    printf 'Package: opennebula*\nPin: release *\nPin-Priority: -1\n\n' >"$pins"
    [ ! -e /etc/apt/preferences ] || cat /etc/apt/preferences >>"$pins"
    # Unlike dist-upgrade, this removes no package.
    apt-get upgrade --with-new-pkgs --yes --quiet -o Dir::Etc::Preferences="$pins" -o DPkg::Lock::Timeout=1800 \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

pending() {
    if [ -e /etc/debian_version ]; then
        said=$(apt_upgrade --simulate) || return
        printf '%s\n' "$said" | sed -n 's/^Inst \([^ ]*\).*/\1/p'
    else
        dnf repoquery --quiet --cacheonly --upgrades --latest-limit=1 --exclude='opennebula*' --queryformat='%{name}'
    fi
}

# The rule and the packages of `dnf needs-restarting -r`, which is a plugin and takes seconds. A time in the future is from a wrong clock.
changed_since_boot() {
    rpm -q --queryformat '%{INSTALLTIME}\n' glibc linux-firmware systemd dbus dbus-broker dbus-daemon microcode_ctl |
        awk -v boot="$(sed -n 's/^btime //p' /proc/stat)" -v now="$(date +%s)" '$1 + 0 > boot && $1 + 0 <= now { found = 1 } END { exit !found }'
}

case $1 in
refresh)
    if [ -e /etc/debian_version ]; then apt-get update --quiet --error-on=any; else dnf makecache --assumeyes --quiet --refresh; fi
    ;;
list)
    # Asking takes seconds, so the answer is kept until packages or their lists change.
    state=$(stat --format=%n%y /var/lib/dpkg/status /var/lib/apt/lists /etc/apt/preferences* /var/lib/rpm/ /var/lib/rpm/rpmdb.sqlite \
        /var/lib/rpm/Packages /var/cache/dnf/*.solv 2>/dev/null | cksum)
    if [ "$(head -n 1 "$cache" 2>/dev/null)" != "$state" ]; then
        names=$(pending)
        printf '%s\n' "$state" "$names" >"$cache.$$"
        mv "$cache.$$" "$cache"
    fi
    sed 1d "$cache"
    ;;
install)
    if [ -e /etc/debian_version ]; then
        # Only after a power cut does it find something. If it lacks dpkg's lock, apt waits for that.
        dpkg --configure --pending --force-confdef --force-confold || :
        apt_upgrade
    else
        dnf upgrade --assumeyes --exclude='opennebula*'
    fi
    ;;
restart-needed)
    newest=$(find /boot -maxdepth 1 -name 'vmlinuz-[1-9]*' -printf '%f\n' | sed 's/\.el[0-9].*//' | sort --version-sort | tail -n 1)
    case vmlinuz-$(uname -r) in "$newest" | "$newest".el*) ;; *) [ -z "$newest" ] || echo 'a new kernel' ;; esac
    if [ -e /run/reboot-required ] || { [ ! -e /etc/debian_version ] && changed_since_boot; }; then echo 'updated packages'; fi
    ;;
*) exit 64 ;;
esac
