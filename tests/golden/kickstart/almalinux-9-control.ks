# b2ct kickstart: site example, node control1, AlmaLinux 9
# Written by b2ct <version> from site.yml. Change that file, not this one.
#
# Node:     control1.cloud.example.org: control
# Disk:     type ssd, at least 400 GB, at most 500 GB
#   Erases: nothing but an interrupted installation of this site (erase: blank)
#   LVM:    b2ct: root (/, 40 GiB), var (/var, 60 GiB), swap (swap, 8 GiB), database (drbd, 100 GiB), images (drbd,
#           150 GiB)
# Network:  service: 10.20.0.11/24 on bond0 (active-backup: eno1, eno2)
# Network:  public: 198.51.100.11/24 and 2001:db8:40::11/64 on bond0 (active-backup: eno1, eno2), VLAN 40
# Kernel:   console=tty0 console=ttyS0,115200n8

text --non-interactive
url --url=https://repo.almalinux.org/almalinux/9/BaseOS/x86_64/os/
repo --name=AppStream --baseurl=https://repo.almalinux.org/almalinux/9/AppStream/x86_64/os/
lang en_US.UTF-8
keyboard --vckeymap=it
timezone Europe/Rome --utc
timesource --ntp-server=ntp1.example.org
timesource --ntp-server=ntp2.example.org
selinux --enforcing
firewall --enabled --service=ssh --remove-service=cockpit --remove-service=dhcpv6-client
services --enabled=chronyd,firewalld,sshd
firstboot --disable
skipx
eula --agreed
reboot --eject
rootpw --iscrypted "$6$saltsalt$rootxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
user --name=ada --groups=wheel --gecos="Ada Example" --iscrypted --password="$6$saltsalt$adaxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
sshkey --username=ada "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org"

# %pre writes these files from the lines at its beginning, once it has found and checked the NICs and disks.
%include /tmp/b2ct/network.ks
%include /tmp/b2ct/storage.ks

%packages
@^minimal-environment
chrony
device-mapper-multipath
ethtool
firewalld
iscsi-initiator-utils
lvm2
nvme-cli
openssh-server
policycoreutils-python-utils
python3
python3-libselinux
rsync
sg3_utils
sudo
tar
tcpdump
xfsprogs
%end

%pre --erroronfail
# --- The values of site.yml -------------------------------------------------------------------
VERSION=<version> SITE=example DOMAIN=cloud.example.org LABEL=B2CT-EXAMPL
RELEASE='AlmaLinux 9' GROUP=b2ct SYSTEM_GROUP=b2ct
ASK='role hostname network disk' ASK_TIMEOUT=120
NODES=control1
ONLY_NODE=control1
PROFILES=''

# Set $matching_node to the node of site.yml with the MAC address $1.
node_by_mac() {
    case $1 in
    52:54:00:20:00:11 | 52:54:00:20:00:12) matching_node=control1 ;;
    *) matching_node='' ;;
    esac
}

# Set $matching_node to the node of site.yml with the serial number $1.
node_by_serial() {
    case $1 in
    CZ3001AAAA) matching_node=control1 ;;
    *) matching_node='' ;;
    esac
}

# Set $shared_place to the setting of site.yml that lists the WWID $1 as a shared disk.
shared_by_site() {
    case $1 in
    3600508b400105e210000900000490000) shared_place=san.luns.disk1 ;;
    3600508b400105e2100009000004a0000) shared_place=san.luns.disk2 ;;
    *) shared_place='' ;;
    esac
}

# Set the NODE_*, NEED_* and DISK_* variables for the node $1.
node_facts() {
    case $1 in
    control1)
        NODE_KIND=control NODE_SERIAL=CZ3001AAAA
        NODE_MACS='52:54:00:20:00:11 52:54:00:20:00:12'
        NODE_CARDS='eno1=52:54:00:20:00:11 eno2=52:54:00:20:00:12'
        NEED_MEMORY_MB=3500 NEED_VIRTUALIZATION=false
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=ssd
        DISK_MIN=400000000000 DISK_MAX=500000000000 DISK_ERASE=blank DISK_NEED_MIB=368280
        ;;
    esac
}

# Write the installer's fragments and the new system's files for the node $1.
node_files() {
    case $1 in
    control1)
        put network.ks \
        'network --hostname=control1.cloud.example.org' \
        'network --device=bond0 --bondslaves=@{nic:eno1},@{nic:eno2} --bondopts=mode=active-backup,miimon=100 --bootproto=static --ip=10.20.0.11 --netmask=255.255.255.0 --gateway=10.20.0.1 --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate'
        put storage.ks \
        'ignoredisk --only-use=@{disk}' \
        zerombr \
        'clearpart --all --initlabel --drives=@{disk}' \
        reqpart \
        'part /boot --fstype=xfs --size=1024 --ondisk=@{disk}' \
        'part pv.01 --size=1024 --grow --ondisk=@{disk}' \
        'volgroup b2ct pv.01 --reserved-space=256000' \
        'logvol / --vgname=b2ct --name=root --size=40960 --fstype=xfs' \
        'logvol /var --vgname=b2ct --name=var --size=61440 --fstype=xfs' \
        'logvol swap --vgname=b2ct --name=swap --size=8192 --fstype=swap' \
        'bootloader --location=mbr --boot-drive=@{disk} --timeout=5 --append="console=tty0 console=ttyS0,115200n8" --iscrypted --password=grub.pbkdf2.sha512.10000.5A17.F00D'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection \
        '[connection]' \
        'id=eno1' \
        'uuid=330e632f-79e4-5065-84dd-9506132637d3' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        'master=bond0' \
        'slave-type=bond' \
        '' \
        '[ethernet]' \
        'mtu=9000' \
        'mac-address=@{mac:eno1}'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-eno2.nmconnection \
        '[connection]' \
        'id=eno2' \
        'uuid=06091092-c11d-57f3-85eb-32cb3ffe0bc0' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        'master=bond0' \
        'slave-type=bond' \
        '' \
        '[ethernet]' \
        'mtu=9000' \
        'mac-address=@{mac:eno2}'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.nmconnection \
        '[connection]' \
        'id=bond0' \
        'uuid=15b2460c-9f28-5b33-a241-bed076f523fb' \
        'type=bond' \
        'autoconnect-priority=100' \
        'interface-name=bond0' \
        '' \
        '[ethernet]' \
        'mtu=9000' \
        '' \
        '[bond]' \
        'mode=active-backup' \
        'miimon=100' \
        '' \
        '[ipv4]' \
        'method=manual' \
        'address1=10.20.0.11/24' \
        'never-default=true' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.40.nmconnection \
        '[connection]' \
        'id=bond0.40' \
        'uuid=e99981da-5f69-5040-9bfe-3ae1baa3dc3c' \
        'type=vlan' \
        'autoconnect-priority=100' \
        'interface-name=bond0.40' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[vlan]' \
        'id=40' \
        'parent=15b2460c-9f28-5b33-a241-bed076f523fb' \
        '' \
        '[ipv4]' \
        'method=manual' \
        'address1=198.51.100.11/24' \
        'gateway=198.51.100.1' \
        'ignore-auto-dns=true' \
        'dns=192.0.2.53;' \
        'dns-search=cloud.example.org;' \
        '' \
        '[ipv6]' \
        'method=manual' \
        'address1=2001:db8:40::11/64' \
        'gateway=2001:db8:40::1' \
        'ignore-auto-dns=true' \
        'dns=2001:db8::53;' \
        'dns-search=cloud.example.org;'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "control1",' \
        '  "kind": "control",' \
        '  "roles": ["control"],' \
        '  "release": "almalinux-9",' \
        '  "b2ct_version": "<version>",' \
        '  "kickstart_sha256": "@{kickstart_sha256}",' \
        '  "installed_at": null,' \
        '  "scrubbed": false' \
        '}'
        put_file 0644 /etc/b2ct/volumes \
        'database 102400' \
        'images 153600'
        ;;
    esac
}
REPOSITORIES='https://repo.almalinux.org/almalinux/9/BaseOS/x86_64/os/ https://repo.almalinux.org/almalinux/9/AppStream/x86_64/os/' PROXY=''

[base.sh]

[consoles.sh]

[anaconda.sh]

[server.sh]

[hardware.sh]

[choose.sh]

[disks.sh]

[content.sh]

[arrays.sh]

[one-disk.sh]

[one-node.sh]

[record.sh]

[write.sh]

[outcome.sh]

[main.sh]
%end

%pre-install --erroronfail
sh "${B2CT_ROOT-}/tmp/b2ct/script" begin
%end

%onerror
sh "${B2CT_ROOT-}/tmp/b2ct/script" fail
%end

%post --nochroot --erroronfail
failure='the files of this node could not be written'
errors=${B2CT_ROOT-}/tmp/b2ct/post-errors
if [ -f "${errors%/*}/script" ]; then
    exec 2>"$errors"
    trap '[ $? -eq 0 ] || sh "${errors%/*}/script" fail "%post: $failure"; cat "$errors"' EXIT
fi
SITE=example GROUP=b2ct
[place.sh]
%end

%post --erroronfail
failure='the new system could not be set up'
errors=/proc/1/root/tmp/b2ct/post-errors
if [ -f "${errors%/*}/script" ]; then
    exec 2>"$errors"
    trap '[ $? -eq 0 ] || chroot /proc/1/root sh /tmp/b2ct/script fail "%post: $failure"; cat "$errors"' EXIT
fi
# write MODE PATH LINE...: write a file, or fail.
write() {
    write_mode=$1
    write_path=$2
    shift 2
    if ! { mkdir -p "${write_path%/*}" && printf '%s\n' "$@" >"$write_path" && chmod "$write_mode" "$write_path"; }; then
        fail "$write_path could not be written"
    fi
}

fail() {
    failure=$*
    echo "b2ct: $failure" >&2
    exit 1
}

write 0644 /etc/yum.repos.d/epel.repo \
    '[epel]' \
    'name=epel' \
    'baseurl=https://epel.example.org/9/x86_64' \
    enabled=1 gpgcheck=1 repo_gpgcheck=0 sslverify=1 \
    'gpgkey=https://epel.example.org/KEY-9'
write 0440 /etc/sudoers.d/b2ct-ada 'ada ALL=(ALL) NOPASSWD: ALL'
write 0600 /etc/ssh/sshd_config.d/01-b2ct.conf 'PasswordAuthentication no' 'KbdInteractiveAuthentication no' 'PermitRootLogin prohibit-password'
write 0644 /etc/NetworkManager/conf.d/10-b2ct.conf '[main]' '# Cards that site.yml does not use stay down.' 'no-auto-default=*' '' '[device-b2ct]' '# VIPs survive a short loss of carrier.' 'carrier-wait-timeout=15000'

CONSOLES='console=tty0 console=ttyS0,115200n8'
[kernel-arguments.sh]

mkdir -p /usr/libexec/b2ct || fail '/usr/libexec/b2ct could not be created'
cat >/usr/libexec/b2ct/check-scrub <<'B2CT_END'
[check-scrub]
B2CT_END
cat >/usr/libexec/b2ct/scrub <<'B2CT_END'
[scrub]
B2CT_END
chmod 0755 /usr/libexec/b2ct/check-scrub /usr/libexec/b2ct/scrub
write 0644 /etc/systemd/system/b2ct-scrub.service \
    '[Unit]' 'Description=Remove the copies of the kickstart that the installer left' \
    'After=local-fs.target' 'Before=sshd.service' \
    '[Service]' 'Type=oneshot' 'ExecStart=/usr/libexec/b2ct/scrub' \
    '[Install]' 'WantedBy=multi-user.target'
mkdir -p /etc/systemd/system/multi-user.target.wants
ln -sf /etc/systemd/system/b2ct-scrub.service /etc/systemd/system/multi-user.target.wants/ ||
    fail 'b2ct-scrub could not be enabled'
# The installer sets the SELinux labels of /etc, /root and /var/log, but not those of our programs.
if command -v restorecon >/dev/null 2>&1; then
    restorecon -R /usr/libexec/b2ct /etc/b2ct /etc/ssh /etc/sudoers.d /home >/dev/null 2>&1
fi
echo 'b2ct: the system is set up'
%end

%post --nochroot --erroronfail
failure='the kickstart could not be removed from the installer'
errors=${B2CT_ROOT-}/tmp/b2ct/post-errors
if [ -f "${errors%/*}/script" ]; then
    exec 2>"$errors"
    trap '[ $? -eq 0 ] || sh "${errors%/*}/script" fail "%post: $failure"; cat "$errors"' EXIT
fi
[scrub-installer.sh]
%end

%post --nochroot --erroronfail
sh "${B2CT_ROOT-}/tmp/b2ct/script" finish
%end
