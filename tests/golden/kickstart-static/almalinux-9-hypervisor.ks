# b2ct kickstart: site example, node node1, AlmaLinux 9, static
# Written by b2ct <version> from site.yml. Change that file, not this one.
# It erases its disks AT EVERY BOOT, without a check. Do not leave the server booting from the network.
#
# Node:     node1.cloud.example.org: hypervisor
# Disk:     /dev/disk/by-id/wwn-0x5000c500a1b2c3d4
#   Erases: WHATEVER IS ON THE DISK (erase: anything)
#   LVM:    b2ct: root (/, 40 GiB), swap (swap, 8 GiB), images (/var/lib/one, the rest)
# Network:  service: 10.20.0.21/24 on eno1
# Network:  private: no address on bond0 (802.3ad: ens1f0, ens1f1), VLAN 30, bridge br-private
# Network:  public: no address on bond0 (802.3ad: ens1f0, ens1f1), VLAN 40, bridge br-public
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
rootpw --lock
user --name=ada --groups=wheel --gecos="Ada Example" --lock
sshkey --username=ada "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org"

network --hostname=node1.cloud.example.org
network --device=52:54:00:20:01:11 --bootproto=static --ip=10.20.0.21 --netmask=255.255.255.0 --gateway=10.20.0.1 --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate

ignoredisk --only-use=/dev/disk/by-id/wwn-0x5000c500a1b2c3d4
zerombr
clearpart --all --initlabel --drives=/dev/disk/by-id/wwn-0x5000c500a1b2c3d4
reqpart
part /boot --fstype=xfs --size=1024 --ondisk=/dev/disk/by-id/wwn-0x5000c500a1b2c3d4
part pv.01 --size=1024 --grow --ondisk=/dev/disk/by-id/wwn-0x5000c500a1b2c3d4
volgroup b2ct pv.01
logvol / --vgname=b2ct --name=root --size=40960 --fstype=xfs
logvol swap --vgname=b2ct --name=swap --size=8192 --fstype=swap
logvol /var/lib/one --vgname=b2ct --name=images --size=1024 --grow --fstype=xfs
bootloader --location=mbr --boot-drive=/dev/disk/by-id/wwn-0x5000c500a1b2c3d4 --timeout=5 --append="console=tty0 console=ttyS0,115200n8"

%packages
@^virtualization-host-environment
chrony
device-mapper-multipath
ethtool
firewalld
iscsi-initiator-utils
libvirt-client
libvirt-daemon-kvm
lvm2
nvme-cli
openssh-server
policycoreutils-python-utils
python3
python3-libselinux
qemu-kvm
rsync
sg3_utils
sudo
tar
xfsprogs
%end

%onerror
[wait-on-error.sh]
%end

%post --nochroot --erroronfail
set -e
lvm vgchange --addtag b2ct-site-example b2ct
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

# Replace the installer's network configuration with one that has all networks of the node.
rm -f /etc/NetworkManager/system-connections/*.nmconnection
find /etc/sysconfig/network-scripts -name 'ifcfg-*' ! -name ifcfg-lo -delete 2>/dev/null
write 0600 /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection \
    '[connection]' 'id=eno1' 'uuid=0b2b9a0d-7505-59b6-9356-0371cedf8c52' 'type=ethernet' 'autoconnect-priority=100' '' '[ethernet]' 'mtu=9000' 'mac-address=52:54:00:20:01:11' '' '[ipv4]' 'method=manual' 'address1=10.20.0.21/24' 'gateway=10.20.0.1' 'ignore-auto-dns=true' 'dns=192.0.2.53;' 'dns-search=cloud.example.org;' '' '[ipv6]' 'method=disabled'
write 0600 /etc/NetworkManager/system-connections/b2ct-ens1f0.nmconnection \
    '[connection]' 'id=ens1f0' 'uuid=8dc48318-e578-5b6a-9899-713b29c3572e' 'type=ethernet' 'autoconnect-priority=100' 'interface-name=ens1f0' 'master=bond0' 'slave-type=bond' '' '[ethernet]' 'mtu=1500'
write 0600 /etc/NetworkManager/system-connections/b2ct-ens1f1.nmconnection \
    '[connection]' 'id=ens1f1' 'uuid=f0904e6b-dac5-55d6-8aaf-79b437ce3fa3' 'type=ethernet' 'autoconnect-priority=100' 'interface-name=ens1f1' 'master=bond0' 'slave-type=bond' '' '[ethernet]' 'mtu=1500'
write 0600 /etc/NetworkManager/system-connections/b2ct-bond0.nmconnection \
    '[connection]' 'id=bond0' 'uuid=7930d4cb-f2ea-5f8c-af46-b18d87a4421f' 'type=bond' 'autoconnect-priority=100' 'interface-name=bond0' '' '[ethernet]' 'mtu=1500' '' '[bond]' 'mode=802.3ad' 'lacp_rate=fast' 'miimon=100' 'xmit_hash_policy=layer3+4' '' '[ipv4]' 'method=disabled' '' '[ipv6]' 'method=disabled'
write 0600 /etc/NetworkManager/system-connections/b2ct-bond0.30.nmconnection \
    '[connection]' 'id=bond0.30' 'uuid=83fce96d-3592-5e3d-a52e-b345345c45d8' 'type=vlan' 'autoconnect-priority=100' 'interface-name=bond0.30' 'master=br-private' 'slave-type=bridge' '' '[ethernet]' 'mtu=1500' '' '[vlan]' 'id=30' 'parent=7930d4cb-f2ea-5f8c-af46-b18d87a4421f'
write 0600 /etc/NetworkManager/system-connections/b2ct-bond0.40.nmconnection \
    '[connection]' 'id=bond0.40' 'uuid=be2ee508-68bd-5598-8943-41a90318db7e' 'type=vlan' 'autoconnect-priority=100' 'interface-name=bond0.40' 'master=br-public' 'slave-type=bridge' '' '[ethernet]' 'mtu=1500' '' '[vlan]' 'id=40' 'parent=7930d4cb-f2ea-5f8c-af46-b18d87a4421f'
write 0600 /etc/NetworkManager/system-connections/b2ct-br-private.nmconnection \
    '[connection]' 'id=br-private' 'uuid=4a47c941-c8e0-5d12-b8bb-93ab67cfe88a' 'type=bridge' 'autoconnect-priority=100' 'interface-name=br-private' '' '[ethernet]' 'mtu=1500' '' '[bridge]' 'stp=false' '' '[ipv4]' 'method=disabled' '' '[ipv6]' 'method=disabled'
write 0600 /etc/NetworkManager/system-connections/b2ct-br-public.nmconnection \
    '[connection]' 'id=br-public' 'uuid=c6d63bdb-819f-5037-98a7-99c1dac1aa9e' 'type=bridge' 'autoconnect-priority=100' 'interface-name=br-public' '' '[ethernet]' 'mtu=1500' '' '[bridge]' 'stp=false' '' '[ipv4]' 'method=disabled' '' '[ipv6]' 'method=disabled'
write 0644 /etc/b2ct/installed.json \
    '{' '  "site": "example",' '  "node": "node1",' '  "kind": "hypervisor",' '  "roles": ["hypervisor"],' '  "release": "almalinux-9",' '  "b2ct_version": "<version>",' '  "kickstart_sha256": "unknown",' '  "installed_at": null,' '  "scrubbed": false' '}'
sed -i "s/\"installed_at\": null/\"installed_at\": \"$(date -u +%Y-%m-%dT%H:%M:%SZ)\"/" /etc/b2ct/installed.json
write 0644 /etc/yum.repos.d/elrepo.repo \
    '[elrepo]' \
    'name=elrepo' \
    'baseurl=https://elrepo.org/linux/elrepo/el9/x86_64' \
    enabled=1 gpgcheck=1 repo_gpgcheck=0 sslverify=1 \
    'gpgkey=https://www.elrepo.org/RPM-GPG-KEY-v2-elrepo.org'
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
[scrub-installer.sh]
%end
