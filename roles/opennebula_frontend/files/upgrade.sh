#!/bin/sh
# The steps of an upgrade on a control node.
# Usage: upgrade.sh version | check | keep | configure | migrate | old-configuration | drivers HOST,...
# After the restore of an older release: upgrade.sh restored-database | restored-configuration RELEASE FOLDER
set -eu
umask 022
cd /
backup=/var/backups/b2ct/upgrade
state_dir=/var/lib/b2ct/upgrade
log=/var/log/b2ct-onedb.log
folders='/etc/one /var/lib/one/remotes'

fail() { echo "$*" >&2; exit 1; }

# Run onedb, and log its output. onedb puts the password on a command line only when it makes a dump itself; its output is hidden anyway.
onedb() {
    code=0
    output=$(runuser -u oneadmin -- onedb "$@" 2>&1) || code=$?
    (umask 077 && printf '%s\n' "$(date -Iseconds) onedb $*" "$output" | sed "s/ -p'.*/ [hidden]/" >>$log)
    return $code
}

# Print the number of errors that onedb fsck finds. Exit code 1 can also mean a Ruby error, so the summary line decides.
fsck() {
    onedb fsck --dry || :
    errors=$(printf '%s\n' "$output" | sed -n 's/^Total errors found: //p')
    [ -n "$errors" ] || fail "onedb fsck has failed; see $log"
    echo "$errors"
}

case $1 in
version)
    onedb version || fail "the database does not fit the installed packages, or cannot be read; see $log"
    ;;
check)
    fsck
    ;;
keep)
    # A standby node lacks this directory if /var/lib/one is a replicated volume of the HA pair.
    [ -e /var/lib/one/remotes ] || mkdir -p /var/lib/one/remotes/etc
    # shellcheck disable=SC2086 # a list of words
    cp -a --parents $folders $backup
    [ ! -e /etc/onecfg.conf ] || cp -a /etc/onecfg.conf $backup/etc
    version=$(sed -n "s/^version: *['\"]*\([0-9.]*\).*/\1/p" /etc/onecfg.conf 2>/dev/null) || :
    echo "${version:-$(sed -n 's/^opennebula \([^-]*\).*/\1/p' $backup/installed)}" >$backup/configuration
    sync -f $backup
    ;;
configure)
    # Migrate from b2ct's saved copy: that can be repeated, and does not depend on the state that the packages have left for onecfg.
    onecfg init --force --to "$(cat $backup/configuration)"
    onecfg upgrade --read-from $backup
    onecfg status
    ;;
migrate)
    [ ! -e $state_dir/migrated ] || exit 0
    # onedb would mistake a half-migrated database for a complete one.
    [ ! -e $state_dir/migrating ] || exit 75
    echo yes >$state_dir/migrating
    sync -f $state_dir
    onedb upgrade --verbose --no-backup || fail "onedb upgrade has failed; see $log"
    onedb version || fail "onedb upgrade has not reached the new version; see $log"
    errors=$(fsck)
    echo "$errors" >$state_dir/migrated
    sync -f $state_dir
    ;;
old-configuration)
    for folder in $folders; do
        rm -rf "$folder"
        cp -a "$backup$folder" "$folder"
    done
    rm -f /etc/onecfg.conf
    [ ! -e $backup/etc/onecfg.conf ] || cp -a $backup/etc/onecfg.conf /etc
    sync
    ;;
drivers)
    runuser -u oneadmin -- onehost sync "$2" --force
    ;;
restored-database)
    # A repeated restore loads the dump again, so a killed migration needs no marker file.
    onedb upgrade --verbose --no-backup || fail "onedb upgrade has failed; see $log"
    onedb version || fail "onedb upgrade has not reached the new version; see $log"
    errors=$(fsck)
    [ "$errors" = 0 ] || echo "onedb fsck finds $errors errors; see /var/log/one/onedb-fsck.log"
    ;;
restored-configuration)
    old=$3/not-restored
    mkdir -p "$3/replaced" "$old/var/lib/one/remotes/hooks" /var/lib/one/remotes/etc
    cp -a --parents /etc/one /var/lib/one/remotes/etc "$3/replaced"
    tar -C "$old/var/lib/one/remotes" -c hooks | tar -C /var/lib/one/remotes -x --skip-old-files
    if onecfg init --force --to "$2" >&2 && onecfg upgrade --read-from "$old" >&2; then
        echo "drivers and probes of $2 are not restored; if you had your own, take them from $old"
    else
        # onecfg changes all files or none, and the settings in site.yml are enough to run OpenNebula.
        onecfg init --force >&2
        echo "onecfg cannot migrate the configuration of $2; take what site.yml lacks from $old"
    fi
    ;;
*) exit 64 ;;
esac
