#!/bin/sh
# Print the state and the last logs of this node. $1 is the command that sums up SELinux's denials.
#
# A part starts with the line "KIND FILE", and each line of its content with "|". The kinds:
#   state  has no text that a user or admin wrote; never add a command that prints settings
#   code   is the text of packages
#   text   may contain anything, and is filtered on the workstation
#   words  are only for that filter's vocabulary
# gather.py reports the lines "(b2ct: cut)" and "(b2ct: no answer within 20 s)".
# shellcheck disable=SC2016 # the commands are expanded by the shell that runs them
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"

# Pass on the last $1 bytes, without a line that was cut: the filter cannot recognise the rest of a secret.
last() { { echo '(b2ct: start)'; cat; } | tail -c "$1" | sed '1{/^(b2ct: start)$/d;s/.*/(b2ct: cut)/;}'; }

# Run a shell command for at most 20 s. The reader has a timeout too: a command that hangs on a lost disk
# survives its signal, and keeps the pipe open.
limited() {
    {
        timeout -s KILL 20 sh -c "$@" </dev/null 2>&1
        [ $? != 137 ] || printf '\n(b2ct: no answer within 20 s)\n'
    } | timeout 22 cat || printf '\n(b2ct: no answer within 20 s)\n'
}

# part KIND FILE COMMAND: print a part with the command's output.
part() {
    echo "$1 $2"
    { limited "$3"; echo; } | last 200000 | sed 's/^/|/'
}

# Like part, but only if the command's program is installed.
optional() { if command -v "${3%% *}" >/dev/null; then part "$@"; fi; }

# log FILE [PATTERN]: print a part with the end of a log: only matching lines, and no debug messages.
log() {
    [ -f "$1" ] || return 0
    echo "text ${1#/var/}"
    limited 'tail -c 2000000 "$0"' "$1" | last 1999999 | grep -aE "${2:-^}|^\(b2ct: " |
        grep -av '\[D*D\]: ' | last 200000 | sed 's/^/|/'
}

# shellcheck disable=SC2012 # the callers' patterns match only plain names
newest() { ls -t "$@" 2>/dev/null | head -n 5; }

part state system.txt 'cat /etc/os-release; uname -rm; date; uptime; free -m; python3 --version'
if [ -e /etc/redhat-release ]; then
    part state packages.txt 'rpm -qa | sort'
    part code package-scripts.txt 'for package in $(rpm -qa "opennebula*" "libvirt-daemon*"); do
        echo "==> $package <=="; rpm -q --scripts --triggers --requires "$package"; done'
else
    part state packages.txt 'dpkg-query --show -f "\${db:Status-Abbrev} \${Package} \${Version}\n"'
    part code package-scripts.txt 'cd /var/lib/dpkg/info &&
        tail -vn +1 opennebula*.p*inst opennebula*.p*rm libvirt-daemon*.postinst 2>/dev/null'
fi
# The description of a transient unit is its command line.
part state units.txt 'systemctl list-units --all --plain --no-legend --full |
    awk "\$1 !~ /\.device\$/ { print \$1, \$2, \$3, \$4 }"; systemctl list-unit-files --no-legend'
part state sockets.txt 'ss -lntup; ss -lxp | grep -E "libvirt|/one/"'
part state network.txt 'ip -brief address; ip route; ip -6 route'
part state disks.txt 'lsblk -o NAME,TYPE,SIZE,FSTYPE,MOUNTPOINT; df -hl; cat /proc/mdstat'
optional state lvm.txt 'vgs --readonly; lvs --readonly'
optional state multipath.txt 'multipath -ll'
optional state iscsi.txt 'iscsiadm -m session'
# Without /proc/drbd, drbdsetup would load the module.
[ ! -e /proc/drbd ] || part state drbd.txt 'cat /proc/drbd; drbdsetup status --verbose'
optional state corosync.txt 'corosync-quorumtool -s; corosync-cfgtool -s'
optional state dlm.txt 'dlm_tool ls'
optional state heartbeat.txt 'cl_status hbstatus; cl_status rscstatus'
optional text pacemaker.txt 'crm_mon --one-shot --inactive'
optional text libvirt.txt 'virsh -c qemu:///system version --daemon'
optional state apparmor.txt 'aa-status'
optional state selinux.txt "getenforce && getsebool -a | grep virt; $1"
part text denials.txt '{ ausearch --input-logs --raw --message AVC,USER_AVC --start boot
    journalctl -k -n 20000; } 2>/dev/null | grep -aE "avc: +denied|apparmor=.DENIED"'

# Lines without a time continue a message: they are templates, SQL or scripts.
timed='^([A-Z][a-z][a-z] [A-Z][a-z][a-z] +[0-9]|\[?20[0-9][0-9]-)'
# A part has room for fewer than 5000 lines, so it is marked as cut if the journal has more.
journal() { part text "$1" "journalctl -o short-iso -n 5000 $2 | grep -aE '$timed'"; }
journal journal.txt '-u "opennebula*" -u "b2ct*" -u "libvirt*" -u "virt*" -u mariadb -u nginx'
journal journal-cluster.txt '-u corosync -u pacemaker -u heartbeat -u sbd -u dlm -u lvmlockd'
journal journal-warnings.txt '-p warning'
for file in /var/log/one/[a-z]*.log $(newest /var/log/one/[0-9]*.log) \
    $(newest /var/log/libvirt/qemu/one-*.log); do
    log "$file" "$timed"
done
for file in /var/log/one/*.error /var/log/b2ct/install.log /var/log/b2ct/network.log \
    /var/log/b2ct-*.log /var/log/anaconda/anaconda.log /var/log/anaconda/packaging.log \
    /var/log/installer/syslog /var/log/apt/term.log /var/log/dnf.rpm.log; do
    log "$file"
done
part words - 'grep -rashoE "[A-Za-z]+( [A-Za-z]+){2,}" /usr/bin/oned /usr/lib/one/mads \
    /usr/lib/one/sh /usr/lib*/libvirt.so.0 /usr/lib/*/libvirt.so.0 /usr/bin/qemu-img \
    /usr/lib*/systemd/libsystemd-core* /usr/lib/*/systemd/libsystemd-core* | tr " " "\n" | sort -u'
