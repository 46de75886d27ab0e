#!/bin/sh
# Usage: installed.sh         prints the installed version of OpenNebula, if there is one
#        installed.sh LINE    exits with 3 if this node must not be set up for that release line; with "" any line fits
#        installed.sh LINE alone    for a playbook without b2ct, which has not read the record of unfinished work
upgrading() {
    cd /var/lib/b2ct 2>/dev/null && [ -d upgrade ] || return
    # The first test reads the marker files of b2ct 0.3.0. The final check of another operation is harmless, too.
    { [ -e upgrade/plan ] && [ ! -e upgrade/serving ]; } ||
        { grep -qs '"plan": ' unfinished.json && ! grep -os '"harmless": "[a-z]*' unfinished.json | grep -qv check; }
}
if [ -e /etc/debian_version ]; then
    version=$(dpkg-query --show --showformat='${Version} ${db:Status-Status}\n' opennebula-common 2>/dev/null |
        grep -v -e config-files -e not-installed)
elif rpm --quiet -q opennebula-common; then
    version=$(rpm -q --qf '%{VERSION}\n' opennebula-common)
else
    version=
fi
version=${version%%[!0-9.]*}
if [ $# = 0 ]; then
    echo "$version"
elif [ $# = 2 ] && upgrading; then
    echo 'an upgrade of OpenNebula is not finished'
    exit 3
elif [ -n "$1" ] && [ -n "$version" ] && [ "$(echo "$version" | cut -d . -f 1,2)" != "$1" ]; then
    echo "OpenNebula $version is installed, and site.yml has $1"
    exit 3
fi
