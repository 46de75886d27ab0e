# --- After %pre: mark an unfinished installation, record its result, report its failure -----------
# %pre leaves a copy of itself, $W/script, which the later sections run with the name of a step.
UNFINISHED=b2ct-unfinished
# The new system's root; Anaconda mounts it here before %pre-install.
T=$R/mnt/sysimage
FINISH_UNIT=$T/etc/systemd/system/b2ct-finish.service
# Not a link in sysinit.target.wants: systemd's package would remove that, with systemctl preset-all.
FINISH_DROP_IN=$T/etc/systemd/system/sysinit.target.d/b2ct-finish.conf
# LVM would complain about the open consoles, among its real errors.
export LVM_SUPPRESS_FD_WARNINGS=1

# Tag the new volume groups, so that the next start of this installer may erase them (see guard_disk). A group
# with keep: true gets its final tags instead: no installer erases it, and the next one uses it as it is.
begin_installation() {
    [ -f "$W/created" ] || echo "$GROUP" >"$W/created"
    : >"$W/unfinished"
    while read -r group keeps; do
        [ -n "$keeps" ] || printf ' %s' "$group" >>"$W/unfinished"
    done <"$W/created"
    unmark_at_first_start || fail_installation 'The new system cannot be written to.'
    while read -r group keeps; do
        set -- --addtag "b2ct-site-$SITE"
        for volume in $keeps; do set -- "$@" --addtag "b2ct-keep-$volume"; done
        [ -n "$keeps" ] || set -- "$@" --addtag "$UNFINISHED"
        lvm vgchange "$@" "$group" </dev/null || fail_installation "The volume group $group could not be tagged."
    done <"$W/created"
    : >"$W/begun"
    record_result started
}

# Install a unit that removes the "unfinished" tag at first boot. The server may boot from its disk although
# the last step did not run. From then on it can hold data, and no installer may treat it as unfinished.
unmark_at_first_start() (
    umask 022
    mkdir -p "${FINISH_DROP_IN%/*}" || exit 1
    {
        printf '%s\n' '[Unit]' 'Description=End the mark of an unfinished installation' 'DefaultDependencies=no' \
            'After=local-fs.target' 'Before=sysinit.target' '[Service]' 'Type=oneshot'
        # If a disk is missing, LVM changes the other groups and fails, so the unit runs again at the next boot.
        echo "ExecStart=/usr/sbin/lvm vgchange --deltag $UNFINISHED$(cat "$W/unfinished")"
        echo "ExecStartPost=/usr/bin/rm ${FINISH_DROP_IN#"$T"}"
    } >"$FINISH_UNIT" && printf '%s\n' '[Unit]' 'Wants=b2ct-finish.service' >"$FINISH_DROP_IN" && sync
)

# Remove the "unfinished" tag and its first-boot unit, and record the success.
finish_installation() {
    sync
    # shellcheck disable=SC2046 # one word a group
    lvm vgchange --deltag "$UNFINISHED" $(cat "$W/unfinished") </dev/null ||
        fail_installation 'The mark of an unfinished installation could not be removed.'
    rm -f "$FINISH_DROP_IN" "$FINISH_UNIT"
    record_result installed
}

# Copy standard input without password hashes, passwords, and the credentials in URLs.
without_secrets() {
    # shellcheck disable=SC2016 # the dollar signs of a hash
    sed -e 's|\$[0-9a-z]\{1,2\}\$[A-Za-z0-9./$=]*|[removed]|g' -e 's|grub\.pbkdf2\.[A-Za-z0-9.]*|[removed]|g' \
        -e 's|://[^/ ]*@|://[removed]@|g' -e 's/\([Pp]ass\(word\|phrase\)["'\'']* *[=:] *\).*/\1[removed]/'
}

# record_result STATE: write it and $W/cause to the USB key, for `b2ct usb inspect`. Sets $saved_on_usb_key to yes if
# that has worked.
record_result() {
    state=$1
    saved_on_usb_key=yes
    { with_writable_volume "$LABEL" save_result || with_writable_volume OEMDRV save_result; } 2>>"$W/log" || saved_on_usb_key=no
}

# save_result MOUNT_POINT: write $state, the time and the cause to the USB key; after a failure, the logs too.
save_result() {
    result=$1/b2ct/results/$NODE
    logs=$1/b2ct/logs/$NODE
    rm -rf "$logs"
    mkdir -p "${result%/*}" || return 1
    { echo "$state" && date -u +%Y-%m-%dT%H:%M:%SZ && cat "$W/cause"; } >"$result.new" || return 1
    sync && mv -f "$result.new" "$result.txt" && sync || return 1
    [ "$state" != failed ] || save_logs || { rm -rf "$logs" && sync && return 1; }
}

# Copy the logs to $logs. They are truncated, because a USB key has 16 MiB of free space for all servers.
# Anaconda's own report, anaconda-tb-*, is left out: it contains the kickstart.
save_logs() {
    mkdir -p "$logs" || return 1
    without_secrets <"$W/log" >"$logs/b2ct.log" || return 1
    for log_name in anaconda.log packaging.log dnf.librepo.log storage.log program.log dbus.log syslog; do
        [ -f "$R/tmp/$log_name" ] || continue
        without_secrets <"$R/tmp/$log_name" | tail -c 131072 >"$logs/$log_name" || return 1
    done
    sync
}

# Print the messages of Anaconda's exceptions: the lines of their log entries that are not indented. Each thread logs
# the same exception again. Without an exception, print the last errors.
anaconda_error() {
    entry='^[0-9:]\{8\},[0-9]* '
    sed -n "/${entry}CRT /,/${entry}[^C]/p" "$R/tmp/anaconda.log" |
        sed "/$entry/d; /^ /d; /^\$/d; /(most recent call last):/d; s/^[a-z][a-z_.]*\.\([A-Z]\)/\1/" |
        awk '!/[Tt]he above exception/ && !seen[$0]++' | tail -n 8 | grep . ||
        sed -n "s/${entry}ERR //p" "$R/tmp/anaconda.log" | tail -n 3
}

# For a storage or dependency error, Anaconda's exception names only the spoke. Print the reason from its log.
spoke_error() {
    grep 'mandatory spokes' "$R/tmp/anaconda.log" >/dev/null || return 0
    sed -n -e 's/.*error_messages=\[\(..*\)\], warning_messages.*/\1/p' -e 's/.*\(Transaction error\)/\1/p' \
        "$R/tmp/anaconda.log" | tail -n 2
}

# Print why a repository does not answer. Anaconda says only that "mandatory spokes are not completed", or that
# packages are missing.
check_repositories() {
    reasons=''
    for repository in $REPOSITORIES; do
        if ! reason=$(curl --silent --show-error --fail --location --max-time 20 ${PROXY:+-x "$PROXY"} \
            --output "$W/repomd.xml" "${repository}repodata/repomd.xml" 2>&1); then
            echo "The repository $repository does not answer:"
            printf '%s\n' "$reason" | sed -n '1s/^curl: ([0-9]*) /- /p'
            reasons="$reasons $reason"
        fi
    done
    ! is_date_error "$reasons" || clock_advice
}

# fail_installation [CAUSE]: show the cause on every console, save the logs, and wait. Anaconda restarts the server
# when this script ends. Without CAUSE, the error is Anaconda's.
fail_installation() {
    if [ $# -gt 0 ]; then
        printf '%s\n' "$1"
        [ ! -f "$W/post-errors" ] || tail -n 5 "$W/post-errors"
    else
        check_repositories
        anaconda_error
        spoke_error
    fi | without_secrets | sed 's/[^ -~]/?/g' | cut -c1-400 >"$W/cause"
    # Anaconda reads the repositories before its first task; the disks come later.
    if [ -f "$W/begun" ]; then
        echo 'Remove the cause, and boot the same USB key or ISO: it installs again, and needs no new consent.'
        echo "Select it in the firmware's boot menu: once the disk has booted, installing needs  erase: b2ct."
    elif grep 'Task started: ' "$R/tmp/anaconda.log" >/dev/null 2>&1 || [ ! -s "$R/tmp/anaconda.log" ]; then
        echo 'The disk may be partitioned already. If the next attempt refuses it, allow  erase: anything  once.'
    else
        echo 'No disk has been changed. Remove the cause, and boot the same USB key or ISO.'
    fi >>"$W/cause"
    record_result failed
    open_consoles
    print_consoles ''
    print_consoles "*** b2ct: the installation of $NODE has failed. ***"
    while IFS= read -r cause_line; do
        print_consoles "    $cause_line"
    done <"$W/cause"
    # Not saved on the USB key: install.script may print any secret.
    [ ! -s "$W/script-errors" ] || print_consoles "$(sed 's/[^ -~]/?/g; s/^/    /' "$W/script-errors")"
    if [ "$saved_on_usb_key" = yes ]; then
        print_consoles "    The logs are on the USB key, in b2ct/logs/$NODE; b2ct usb inspect shows this message."
    else
        print_consoles '    The logs could not be saved on the USB key or ISO. They are in /tmp until the server restarts.'
    fi
    print_consoles '    Press Enter to leave the installer and restart the server.'
    wait_enter 0
    close_consoles
    exit 1
}

if [ $# -gt 0 ]; then
    read -r NODE <"$W/node" || exit 1
    : >"$W/cause"
    case $1 in
    begin) begin_installation ;;
    finish) finish_installation ;;
    fail) shift && fail_installation "$@" ;;
    esac
    exit
fi
