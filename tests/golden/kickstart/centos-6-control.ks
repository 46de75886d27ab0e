# b2ct kickstart: site example, node control1, CentOS 6.7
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

cmdline
url --url=http://mirror.example.org/6.7/os/x86_64/
repo --name=updates --baseurl=http://mirror.example.org/6.7/updates/x86_64/
lang en_US.UTF-8
keyboard it
timezone Europe/Rome --utc
selinux --enforcing
firewall --enabled --service=ssh
services --enabled=network,ntpd,sshd
firstboot --disable
skipx
reboot --eject
rootpw --iscrypted "$6$saltsalt$rootxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
user --name=ada --groups=wheel --gecos="Ada Example" --iscrypted --password="$6$saltsalt$adaxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"

# %pre writes these files from the lines at its beginning, once it has found and checked the NICs and disks.
%include /tmp/b2ct/network.ks
%include /tmp/b2ct/storage.ks

%packages
@core
@base
device-mapper-multipath
ethtool
iscsi-initiator-utils
libselinux-python
lvm2
ntp
openssh-server
policycoreutils-python
python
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
RELEASE='CentOS 6.7' GROUP=b2ct SYSTEM_GROUP=b2ct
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
        NEED_MEMORY_MB=0 NEED_VIRTUALIZATION=false
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=ssd
        DISK_MIN=400000000000 DISK_MAX=500000000000 DISK_ERASE=blank DISK_NEED_MIB=367356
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
        '@efi part /boot/efi --fstype=efi --size=200 --ondisk=@{disk}' \
        'part /boot --fstype=ext4 --size=500 --ondisk=@{disk}' \
        'part pv.01 --size=1024 --grow --ondisk=@{disk}' \
        'volgroup b2ct pv.01 --reserved-space=256000' \
        'logvol / --vgname=b2ct --name=root --size=40960 --fstype=ext4' \
        'logvol /var --vgname=b2ct --name=var --size=61440 --fstype=ext4' \
        'logvol swap --vgname=b2ct --name=swap --size=8192 --fstype=swap' \
        'bootloader --location=mbr --driveorder=@{disk} --timeout=5 --append="console=tty0 console=ttyS0,115200n8"'
        put_file 0644 '/etc/sysconfig/network-scripts/ifcfg-@{nic:eno1}' \
        'DEVICE=@{nic:eno1}' \
        'TYPE=Ethernet' \
        'ONBOOT=yes' \
        'NM_CONTROLLED=no' \
        'MTU=9000' \
        'HWADDR=@{mac:eno1}' \
        'MASTER=bond0' \
        'SLAVE=yes' \
        'BOOTPROTO=none' \
        'IPV6INIT=no'
        put_file 0644 '/etc/sysconfig/network-scripts/ifcfg-@{nic:eno2}' \
        'DEVICE=@{nic:eno2}' \
        'TYPE=Ethernet' \
        'ONBOOT=yes' \
        'NM_CONTROLLED=no' \
        'MTU=9000' \
        'HWADDR=@{mac:eno2}' \
        'MASTER=bond0' \
        'SLAVE=yes' \
        'BOOTPROTO=none' \
        'IPV6INIT=no'
        put_file 0644 /etc/sysconfig/network-scripts/ifcfg-bond0 \
        'DEVICE=bond0' \
        'TYPE=Bond' \
        'ONBOOT=yes' \
        'NM_CONTROLLED=no' \
        'MTU=9000' \
        'BONDING_MASTER=yes' \
        'BONDING_OPTS="mode=active-backup miimon=100"' \
        'BOOTPROTO=none' \
        'IPADDR=10.20.0.11' \
        'NETMASK=255.255.255.0' \
        'DEFROUTE=no' \
        'IPV6INIT=no'
        put_file 0644 /etc/sysconfig/network-scripts/ifcfg-bond0.40 \
        'DEVICE=bond0.40' \
        'TYPE=Vlan' \
        'ONBOOT=yes' \
        'NM_CONTROLLED=no' \
        'MTU=1500' \
        'VLAN=yes' \
        'PHYSDEV=bond0' \
        'VLAN_ID=40' \
        'BOOTPROTO=none' \
        'IPADDR=198.51.100.11' \
        'NETMASK=255.255.255.0' \
        'GATEWAY=198.51.100.1' \
        'DEFROUTE=yes' \
        'IPV6INIT=yes' \
        'IPV6_AUTOCONF=no' \
        'IPV6ADDR=2001:db8:40::11/64' \
        'IPV6_DEFAULTGW=2001:db8:40::1' \
        'PEERDNS=no' \
        'DNS1=192.0.2.53' \
        'DNS2=2001:db8::53' \
        'DOMAIN="cloud.example.org"'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "control1",' \
        '  "kind": "control",' \
        '  "roles": ["control"],' \
        '  "release": "centos-6",' \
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

[main.sh]
%end

%post --nochroot --erroronfail
SITE=example GROUP=b2ct
[place.sh]
%end

%post --erroronfail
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
    'baseurl=https://epel.example.org/6/x86_64' \
    enabled=1 gpgcheck=1 repo_gpgcheck=0 sslverify=1 \
    'gpgkey=https://epel.example.org/KEY-6'
write 0440 /etc/sudoers.d/b2ct-ada 'ada ALL=(ALL) NOPASSWD: ALL'
home=$(getent passwd ada | cut -d: -f6)
[ -n "$home" ] || fail 'account ada is missing'
write 0600 "$home/.ssh/authorized_keys" 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org'
chmod 0700 "$home/.ssh"
chown -R ada: "$home/.ssh" || fail 'the owner of the ssh keys could not be changed'
cp -p /etc/ssh/sshd_config /etc/ssh/sshd_config.b2ct || fail 'sshd is not installed'
if ! {
    printf '%s\n' '# Written by b2ct at installation; sshd takes the first value it finds.' 'PasswordAuthentication no' 'ChallengeResponseAuthentication no' 'PermitRootLogin without-password'
    cat /etc/ssh/sshd_config.b2ct
} >/etc/ssh/sshd_config; then
    fail 'sshd_config could not be written'
fi
rm -f /etc/ssh/sshd_config.b2ct
write 0644 /etc/ntp.conf 'driftfile /var/lib/ntp/drift' 'restrict default kod nomodify notrap nopeer noquery' \
    'restrict -6 default kod nomodify notrap nopeer noquery' 'restrict 127.0.0.1' 'restrict -6 ::1' \
'server ntp1.example.org iburst' 'server ntp2.example.org iburst' 
if ! { chkconfig ntpd on && chkconfig network on; }; then
    fail 'services could not be enabled'
fi

mkdir -p /usr/libexec/b2ct || fail '/usr/libexec/b2ct could not be created'
cat >/usr/libexec/b2ct/check-scrub <<'B2CT_END'
[check-scrub]
B2CT_END
cat >/usr/libexec/b2ct/scrub <<'B2CT_END'
[scrub]
B2CT_END
chmod 0755 /usr/libexec/b2ct/check-scrub /usr/libexec/b2ct/scrub
write 0644 /etc/init/b2ct-scrub.conf 'description "Remove the copies of the kickstart"' \
    'start on runlevel [2345]' 'task' 'exec /usr/libexec/b2ct/scrub'
# The installer sets the SELinux labels of /etc, /root and /var/log, but not those of our programs.
if command -v restorecon >/dev/null 2>&1; then
    restorecon -R /usr/libexec/b2ct /etc/b2ct /etc/ssh /etc/sudoers.d /home >/dev/null 2>&1
fi
echo 'b2ct: the system is set up'
%end

%post --nochroot --erroronfail
[scrub-installer.sh]
%end
