#!/bin/sh
# The packages that only `b2ct update` replaces, because their scripts would kill VMs or move services.
# Usage: b2ct-held-packages list            prints the installed packages that are held
#        b2ct-held-packages security        prints those of them that have a security update
#        b2ct-held-packages allow COMMAND   runs apt or dnf without the holds; drain the node and stop its cluster first
#        b2ct-held-packages refuse          apt's hook, which reads the names of package files
#        b2ct-held-packages plugin-folder   prints where dnf looks for plugins
set -eu
export LC_ALL=C
# b2ct-metrics reads it. Its first line identifies the state of the packages.
cache=/var/cache/b2ct-held-updates

if [ -e /etc/debian_version ]; then
    installed() {
        dpkg-query --show --showformat='${source:Package} ${Package} ${db:Status-Status}\n' | sed -n 's/ installed$//p'
    }
    security_updates() {
        offers=$(apt-cache madison "$@")
        printf '%s\n' "$offers" | awk '/-security\/.* Packages$/ { print $1, $3 }' | while read -r name version; do
            if dpkg --compare-versions "$version" gt "$(dpkg-query --show --showformat='${Version}' "$name")"; then echo "$name"; fi
        done | sort -u
    }
else
    installed() { rpm -qa --queryformat '%{SOURCERPM} %{NAME}\n' | sed 's/-[^-]*-[^-]*\.src\.rpm / /'; }
    security_updates() { B2CT_UPDATE=1 dnf repoquery --quiet --cacheonly --upgrades --security --queryformat='%{name}' "$@"; }
fi

held() (
    patterns=$(cat /etc/apt/preferences.d/b2ct-hold-* /etc/dnf/plugins/b2ct-hold-* 2>/dev/null | sed -n 's/^Package: src://p')
    set -f
    installed | while read -r source name; do
        for pattern in $patterns; do
            # shellcheck disable=SC2254 # it is a pattern
            case $source in $pattern) echo "$name" ;; esac
        done
    done | sort -u
)

case ${1-} in
list) held ;;
security)
    # The query takes seconds, so its result is cached until the packages or package lists change.
    state=$(stat --format=%n%y /var/lib/dpkg/status /var/lib/apt/lists /etc/apt/preferences.d /etc/dnf/plugins \
        /var/lib/rpm/rpmdb.sqlite /var/lib/rpm/Packages /var/cache/dnf/*.solv 2>/dev/null | cksum)
    if [ "$(head -n 1 "$cache" 2>/dev/null)" != "$state" ]; then
        names=$(held)
        # shellcheck disable=SC2086 # a list of words
        [ -z "$names" ] || names=$(security_updates $names)
        printf '%s\n' "$state" "$names" >"$cache.$$"
        mv "$cache.$$" "$cache"
    fi
    sed 1d "$cache"
    ;;
allow)
    shift
    if [ -e /etc/debian_version ]; then
        # The admin's own pins stay in force.
        pins=$(mktemp --directory)
        trap 'rm -r "$pins"' EXIT
        find /etc/apt/preferences.d/ -mindepth 1 -maxdepth 1 ! -name 'b2ct-hold-*' -exec ln -s {} "$pins" \;
        set -- "$@" -o Dir::Etc::PreferencesParts="$pins"
    fi
    B2CT_UPDATE=1 "$@"
    ;;
refuse)
    names=$(sed 's|.*/||; s/_.*//')
    [ -z "${B2CT_UPDATE-}" ] || exit 0
    refused=$(held | grep -xF "$names" | xargs)
    [ -n "$refused" ] || exit 0
    echo "b2ct holds $refused: replacing it could kill VMs or move services." >&2
    echo 'Run b2ct update, or see docs/core/operate-the-site.md, Held packages.' >&2
    exit 1
    ;;
plugin-folder)
    # dnf's Python may not be the default one.
    $(sed -n '1s/^#! *//p' /usr/bin/dnf) -c 'import dnf.const; print(dnf.const.PLUGINPATH)'
    ;;
*)
    sed -n '3,5s/^# //p' "$0" >&2
    exit 2
    ;;
esac
