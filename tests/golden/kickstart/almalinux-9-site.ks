# b2ct kickstart: site example, every node and unknown machines, AlmaLinux 9
# Written by b2ct <version> from site.yml. Change that file, not this one.
#
# Erases:   nothing but an interrupted installation of this site (erase: blank) on control1, control2, node1, node2
# Others:   servers not in site.yml get questions; data are erased only after a typed yes
# Details:  b2ct kickstart SITE NODE begins with a node's disks and networks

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
%include /tmp/b2ct/packages.ks
%end

%pre --erroronfail
# --- The values of site.yml -------------------------------------------------------------------
VERSION=<version> SITE=example DOMAIN=cloud.example.org LABEL=B2CT-EXAMPL
RELEASE='AlmaLinux 9' GROUP=b2ct SYSTEM_GROUP=b2ct
ASK='role hostname network disk' ASK_TIMEOUT=120
NODES='control1 control2 node1 node2'
ONLY_NODE=''
PROFILES='control hypervisor'

# Set $matching_node to the node of site.yml with the MAC address $1.
node_by_mac() {
    case $1 in
    52:54:00:20:00:11 | 52:54:00:20:00:12) matching_node=control1 ;;
    52:54:00:20:00:21 | 52:54:00:20:00:22) matching_node=control2 ;;
    52:54:00:20:01:11) matching_node=node1 ;;
    52:54:00:20:01:21) matching_node=node2 ;;
    *) matching_node='' ;;
    esac
}

# Set $matching_node to the node of site.yml with the serial number $1.
node_by_serial() {
    case $1 in
    CZ3001AAAA) matching_node=control1 ;;
    CZ3001AAAB) matching_node=control2 ;;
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
    control2)
        NODE_KIND=control NODE_SERIAL=CZ3001AAAB
        NODE_MACS='52:54:00:20:00:21 52:54:00:20:00:22'
        NODE_CARDS='eno1=52:54:00:20:00:21 eno2=52:54:00:20:00:22'
        NEED_MEMORY_MB=3500 NEED_VIRTUALIZATION=false
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=ssd
        DISK_MIN=400000000000 DISK_MAX=500000000000 DISK_ERASE=blank DISK_NEED_MIB=368280
        ;;
    node1)
        NODE_KIND=hypervisor NODE_SERIAL=''
        NODE_MACS=52:54:00:20:01:11
        NODE_CARDS='eno1=52:54:00:20:01:11 ens1f0= ens1f1='
        NEED_MEMORY_MB=3500 NEED_VIRTUALIZATION=true
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=nvme
        DISK_MIN=900000000000 DISK_MAX=0 DISK_ERASE=blank DISK_NEED_MIB=51864
        ;;
    node2)
        NODE_KIND=hypervisor NODE_SERIAL=''
        NODE_MACS=52:54:00:20:01:21
        NODE_CARDS='eno1=52:54:00:20:01:21 ens1f0= ens1f1='
        NEED_MEMORY_MB=3500 NEED_VIRTUALIZATION=true
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=nvme
        DISK_MIN=900000000000 DISK_MAX=0 DISK_ERASE=blank DISK_NEED_MIB=51864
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
        put packages.ks \
        '@^minimal-environment' \
        chrony \
        device-mapper-multipath \
        ethtool \
        firewalld \
        iscsi-initiator-utils \
        lvm2 \
        nvme-cli \
        openssh-server \
        policycoreutils-python-utils \
        python3 \
        python3-libselinux \
        rsync \
        sg3_utils \
        sudo \
        tar \
        tcpdump \
        xfsprogs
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
    control2)
        put network.ks \
        'network --hostname=control2.cloud.example.org' \
        'network --device=bond0 --bondslaves=@{nic:eno1},@{nic:eno2} --bondopts=mode=active-backup,miimon=100 --bootproto=static --ip=10.20.0.12 --netmask=255.255.255.0 --gateway=10.20.0.1 --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate'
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
        put packages.ks \
        '@^minimal-environment' \
        chrony \
        device-mapper-multipath \
        ethtool \
        firewalld \
        iscsi-initiator-utils \
        lvm2 \
        nvme-cli \
        openssh-server \
        policycoreutils-python-utils \
        python3 \
        python3-libselinux \
        rsync \
        sg3_utils \
        sudo \
        tar \
        tcpdump \
        xfsprogs
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection \
        '[connection]' \
        'id=eno1' \
        'uuid=47bb187c-f6db-54c3-a7b5-f54d789f2708' \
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
        'uuid=cf5fe7de-860b-5f82-b739-df0a099187f6' \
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
        'uuid=fc3169bf-0c30-5122-9e73-3cef6474c391' \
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
        'address1=10.20.0.12/24' \
        'never-default=true' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.40.nmconnection \
        '[connection]' \
        'id=bond0.40' \
        'uuid=c6150bc3-c8f6-57bd-8e04-0d49cd8cf38d' \
        'type=vlan' \
        'autoconnect-priority=100' \
        'interface-name=bond0.40' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[vlan]' \
        'id=40' \
        'parent=fc3169bf-0c30-5122-9e73-3cef6474c391' \
        '' \
        '[ipv4]' \
        'method=manual' \
        'address1=198.51.100.12/24' \
        'gateway=198.51.100.1' \
        'ignore-auto-dns=true' \
        'dns=192.0.2.53;' \
        'dns-search=cloud.example.org;' \
        '' \
        '[ipv6]' \
        'method=manual' \
        'address1=2001:db8:40::12/64' \
        'gateway=2001:db8:40::1' \
        'ignore-auto-dns=true' \
        'dns=2001:db8::53;' \
        'dns-search=cloud.example.org;'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "control2",' \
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
    node1)
        put network.ks \
        'network --hostname=node1.cloud.example.org' \
        'network --device=@{nic:eno1} --bootproto=static --ip=10.20.0.21 --netmask=255.255.255.0 --gateway=10.20.0.1 --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate'
        put storage.ks \
        'ignoredisk --only-use=@{disk}' \
        zerombr \
        'clearpart --all --initlabel --drives=@{disk}' \
        reqpart \
        'part /boot --fstype=xfs --size=1024 --ondisk=@{disk}' \
        'part pv.01 --size=1024 --grow --ondisk=@{disk}' \
        'volgroup b2ct pv.01' \
        'logvol / --vgname=b2ct --name=root --size=40960 --fstype=xfs' \
        'logvol swap --vgname=b2ct --name=swap --size=8192 --fstype=swap' \
        'logvol /var/lib/one --vgname=b2ct --name=images --size=1024 --grow --fstype=xfs' \
        'bootloader --location=mbr --boot-drive=@{disk} --timeout=5 --append="console=tty0 console=ttyS0,115200n8" --iscrypted --password=grub.pbkdf2.sha512.10000.5A17.F00D'
        put packages.ks \
        '@^virtualization-host-environment' \
        chrony \
        device-mapper-multipath \
        ethtool \
        firewalld \
        iscsi-initiator-utils \
        libvirt-client \
        libvirt-daemon-kvm \
        lvm2 \
        nvme-cli \
        openssh-server \
        policycoreutils-python-utils \
        python3 \
        python3-libselinux \
        qemu-kvm \
        rsync \
        sg3_utils \
        sudo \
        tar \
        tcpdump \
        xfsprogs
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection \
        '[connection]' \
        'id=eno1' \
        'uuid=0b2b9a0d-7505-59b6-9356-0371cedf8c52' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        '' \
        '[ethernet]' \
        'mtu=9000' \
        'mac-address=@{mac:eno1}' \
        '' \
        '[ipv4]' \
        'method=manual' \
        'address1=10.20.0.21/24' \
        'gateway=10.20.0.1' \
        'ignore-auto-dns=true' \
        'dns=192.0.2.53;' \
        'dns-search=cloud.example.org;' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-ens1f0.nmconnection \
        '[connection]' \
        'id=ens1f0' \
        'uuid=8dc48318-e578-5b6a-9899-713b29c3572e' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        'interface-name=@{nic:ens1f0}' \
        'master=bond0' \
        'slave-type=bond' \
        '' \
        '[ethernet]' \
        'mtu=1500'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-ens1f1.nmconnection \
        '[connection]' \
        'id=ens1f1' \
        'uuid=f0904e6b-dac5-55d6-8aaf-79b437ce3fa3' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        'interface-name=@{nic:ens1f1}' \
        'master=bond0' \
        'slave-type=bond' \
        '' \
        '[ethernet]' \
        'mtu=1500'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.nmconnection \
        '[connection]' \
        'id=bond0' \
        'uuid=7930d4cb-f2ea-5f8c-af46-b18d87a4421f' \
        'type=bond' \
        'autoconnect-priority=100' \
        'interface-name=bond0' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[bond]' \
        'mode=802.3ad' \
        'lacp_rate=fast' \
        'miimon=100' \
        'xmit_hash_policy=layer3+4' \
        '' \
        '[ipv4]' \
        'method=disabled' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.30.nmconnection \
        '[connection]' \
        'id=bond0.30' \
        'uuid=83fce96d-3592-5e3d-a52e-b345345c45d8' \
        'type=vlan' \
        'autoconnect-priority=100' \
        'interface-name=bond0.30' \
        'master=br-private' \
        'slave-type=bridge' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[vlan]' \
        'id=30' \
        'parent=7930d4cb-f2ea-5f8c-af46-b18d87a4421f'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.40.nmconnection \
        '[connection]' \
        'id=bond0.40' \
        'uuid=be2ee508-68bd-5598-8943-41a90318db7e' \
        'type=vlan' \
        'autoconnect-priority=100' \
        'interface-name=bond0.40' \
        'master=br-public' \
        'slave-type=bridge' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[vlan]' \
        'id=40' \
        'parent=7930d4cb-f2ea-5f8c-af46-b18d87a4421f'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-br-private.nmconnection \
        '[connection]' \
        'id=br-private' \
        'uuid=4a47c941-c8e0-5d12-b8bb-93ab67cfe88a' \
        'type=bridge' \
        'autoconnect-priority=100' \
        'interface-name=br-private' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[bridge]' \
        'stp=false' \
        '' \
        '[ipv4]' \
        'method=disabled' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-br-public.nmconnection \
        '[connection]' \
        'id=br-public' \
        'uuid=c6d63bdb-819f-5037-98a7-99c1dac1aa9e' \
        'type=bridge' \
        'autoconnect-priority=100' \
        'interface-name=br-public' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[bridge]' \
        'stp=false' \
        '' \
        '[ipv4]' \
        'method=disabled' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "node1",' \
        '  "kind": "hypervisor",' \
        '  "roles": ["hypervisor"],' \
        '  "release": "almalinux-9",' \
        '  "b2ct_version": "<version>",' \
        '  "kickstart_sha256": "@{kickstart_sha256}",' \
        '  "installed_at": null,' \
        '  "scrubbed": false' \
        '}'
        ;;
    node2)
        put network.ks \
        'network --hostname=node2.cloud.example.org' \
        'network --device=@{nic:eno1} --bootproto=static --ip=10.20.0.22 --netmask=255.255.255.0 --gateway=10.20.0.1 --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate'
        put storage.ks \
        'ignoredisk --only-use=@{disk}' \
        zerombr \
        'clearpart --all --initlabel --drives=@{disk}' \
        reqpart \
        'part /boot --fstype=xfs --size=1024 --ondisk=@{disk}' \
        'part pv.01 --size=1024 --grow --ondisk=@{disk}' \
        'volgroup b2ct pv.01' \
        'logvol / --vgname=b2ct --name=root --size=40960 --fstype=xfs' \
        'logvol swap --vgname=b2ct --name=swap --size=8192 --fstype=swap' \
        'logvol /var/lib/one --vgname=b2ct --name=images --size=1024 --grow --fstype=xfs' \
        'bootloader --location=mbr --boot-drive=@{disk} --timeout=5 --append="console=tty0 console=ttyS0,115200n8" --iscrypted --password=grub.pbkdf2.sha512.10000.5A17.F00D'
        put packages.ks \
        '@^virtualization-host-environment' \
        chrony \
        device-mapper-multipath \
        ethtool \
        firewalld \
        iscsi-initiator-utils \
        libvirt-client \
        libvirt-daemon-kvm \
        lvm2 \
        nvme-cli \
        openssh-server \
        policycoreutils-python-utils \
        python3 \
        python3-libselinux \
        qemu-kvm \
        rsync \
        sg3_utils \
        sudo \
        tar \
        tcpdump \
        xfsprogs
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection \
        '[connection]' \
        'id=eno1' \
        'uuid=bde6548e-00c6-5dbc-a2c2-eddd02ff059d' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        '' \
        '[ethernet]' \
        'mtu=9000' \
        'mac-address=@{mac:eno1}' \
        '' \
        '[ipv4]' \
        'method=manual' \
        'address1=10.20.0.22/24' \
        'gateway=10.20.0.1' \
        'ignore-auto-dns=true' \
        'dns=192.0.2.53;' \
        'dns-search=cloud.example.org;' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-ens1f0.nmconnection \
        '[connection]' \
        'id=ens1f0' \
        'uuid=134a06a2-713a-5c56-8b64-44dd192d61f6' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        'interface-name=@{nic:ens1f0}' \
        'master=bond0' \
        'slave-type=bond' \
        '' \
        '[ethernet]' \
        'mtu=1500'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-ens1f1.nmconnection \
        '[connection]' \
        'id=ens1f1' \
        'uuid=74dfd278-7d01-5f7f-bc71-fdba37c17e93' \
        'type=ethernet' \
        'autoconnect-priority=100' \
        'interface-name=@{nic:ens1f1}' \
        'master=bond0' \
        'slave-type=bond' \
        '' \
        '[ethernet]' \
        'mtu=1500'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.nmconnection \
        '[connection]' \
        'id=bond0' \
        'uuid=5d42b2a1-6f7f-5fb0-a257-cd4ff3784d89' \
        'type=bond' \
        'autoconnect-priority=100' \
        'interface-name=bond0' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[bond]' \
        'mode=802.3ad' \
        'lacp_rate=fast' \
        'miimon=100' \
        'xmit_hash_policy=layer3+4' \
        '' \
        '[ipv4]' \
        'method=disabled' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.30.nmconnection \
        '[connection]' \
        'id=bond0.30' \
        'uuid=c02a61a0-a47d-59b0-8ad6-b1e389fa433b' \
        'type=vlan' \
        'autoconnect-priority=100' \
        'interface-name=bond0.30' \
        'master=br-private' \
        'slave-type=bridge' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[vlan]' \
        'id=30' \
        'parent=5d42b2a1-6f7f-5fb0-a257-cd4ff3784d89'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-bond0.40.nmconnection \
        '[connection]' \
        'id=bond0.40' \
        'uuid=789a16cc-6299-57e1-8fc3-70be57b741ac' \
        'type=vlan' \
        'autoconnect-priority=100' \
        'interface-name=bond0.40' \
        'master=br-public' \
        'slave-type=bridge' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[vlan]' \
        'id=40' \
        'parent=5d42b2a1-6f7f-5fb0-a257-cd4ff3784d89'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-br-private.nmconnection \
        '[connection]' \
        'id=br-private' \
        'uuid=cc9f31d0-b2d9-5603-8ab1-7d065e30fce6' \
        'type=bridge' \
        'autoconnect-priority=100' \
        'interface-name=br-private' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[bridge]' \
        'stp=false' \
        '' \
        '[ipv4]' \
        'method=disabled' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0600 /etc/NetworkManager/system-connections/b2ct-br-public.nmconnection \
        '[connection]' \
        'id=br-public' \
        'uuid=17422f4d-b08e-5043-8728-0523756b23d9' \
        'type=bridge' \
        'autoconnect-priority=100' \
        'interface-name=br-public' \
        '' \
        '[ethernet]' \
        'mtu=1500' \
        '' \
        '[bridge]' \
        'stp=false' \
        '' \
        '[ipv4]' \
        'method=disabled' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "node2",' \
        '  "kind": "hypervisor",' \
        '  "roles": ["hypervisor"],' \
        '  "release": "almalinux-9",' \
        '  "b2ct_version": "<version>",' \
        '  "kickstart_sha256": "@{kickstart_sha256}",' \
        '  "installed_at": null,' \
        '  "scrubbed": false' \
        '}'
        ;;
    esac
}

# Set the NEED_*, DISK_* and NET_* variables for an unknown server with the role $1.
profile_facts() {
    case $1 in
    control)
        NEED_MEMORY_MB=3500 NEED_VIRTUALIZATION=false
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=ssd
        DISK_MIN=400000000000 DISK_MAX=500000000000 DISK_ERASE=blank DISK_NEED_MIB=368280
        NET_NAME=service NET_SUBNET=10.20.0.0/24 NET_VLAN=0
        NET_FIRST=169082880 NET_LAST=169083135 NET_GATEWAY=10.20.0.1
        NET_DNS=192.0.2.53 NET_DEFAULT=dhcp
        NET_TAKEN='169082881-169082881 169082885-169082885 169082891-169082892 169082901-169082903 169082911-169082911'
        ;;
    hypervisor)
        NEED_MEMORY_MB=3500 NEED_VIRTUALIZATION=true
        DISK_KIND=rule DISK_VALUE='' DISK_TYPE=nvme
        DISK_MIN=900000000000 DISK_MAX=0 DISK_ERASE=blank DISK_NEED_MIB=51864
        NET_NAME=service NET_SUBNET=10.20.0.0/24 NET_VLAN=0
        NET_FIRST=169082880 NET_LAST=169083135 NET_GATEWAY=10.20.0.1
        NET_DNS=192.0.2.53 NET_DEFAULT=dhcp
        NET_TAKEN='169082881-169082881 169082885-169082885 169082891-169082892 169082901-169082903 169082911-169082911'
        ;;
    esac
}

# Write the installer's fragments and the new system's files for the role $1.
profile_files() {
    case $1 in
    control)
        put network.ks \
        'network --hostname=@{hostname}.cloud.example.org' \
        '@static @gateway network --device=@{card} --bootproto=static --ip=@{address} --netmask=255.255.255.0 --nameserver=@{dns} --noipv6 --mtu=9000 --onboot=yes --activate --gateway=@{gateway}' \
        '@static @nogateway network --device=@{card} --bootproto=static --ip=@{address} --netmask=255.255.255.0 --nameserver=@{dns} --noipv6 --mtu=9000 --onboot=yes --activate' \
        '@dhcp network --device=@{card} --bootproto=dhcp --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate'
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
        put packages.ks \
        '@^minimal-environment' \
        chrony \
        device-mapper-multipath \
        ethtool \
        firewalld \
        iscsi-initiator-utils \
        lvm2 \
        nvme-cli \
        openssh-server \
        policycoreutils-python-utils \
        python3 \
        python3-libselinux \
        rsync \
        sg3_utils \
        sudo \
        tar \
        tcpdump \
        xfsprogs
        put_file 0600 '/etc/NetworkManager/system-connections/b2ct-@{card}.nmconnection' \
        '[connection]' \
        'id=@{card}' \
        'type=ethernet' \
        '' \
        '[ethernet]' \
        'mac-address=@{mac}' \
        'mtu=9000' \
        '' \
        '[ipv4]' \
        '@dhcp method=auto' \
        '@static method=manual' \
        '@static address1=@{address}/24' \
        '@static @gateway gateway=@{gateway}' \
        '@static dns=@{dns_list}' \
        '@static dns-search=cloud.example.org;' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "@{hostname}",' \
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
    hypervisor)
        put network.ks \
        'network --hostname=@{hostname}.cloud.example.org' \
        '@static @gateway network --device=@{card} --bootproto=static --ip=@{address} --netmask=255.255.255.0 --nameserver=@{dns} --noipv6 --mtu=9000 --onboot=yes --activate --gateway=@{gateway}' \
        '@static @nogateway network --device=@{card} --bootproto=static --ip=@{address} --netmask=255.255.255.0 --nameserver=@{dns} --noipv6 --mtu=9000 --onboot=yes --activate' \
        '@dhcp network --device=@{card} --bootproto=dhcp --noipv6 --nameserver=192.0.2.53 --mtu=9000 --onboot=yes --activate'
        put storage.ks \
        'ignoredisk --only-use=@{disk}' \
        zerombr \
        'clearpart --all --initlabel --drives=@{disk}' \
        reqpart \
        'part /boot --fstype=xfs --size=1024 --ondisk=@{disk}' \
        'part pv.01 --size=1024 --grow --ondisk=@{disk}' \
        'volgroup b2ct pv.01' \
        'logvol / --vgname=b2ct --name=root --size=40960 --fstype=xfs' \
        'logvol swap --vgname=b2ct --name=swap --size=8192 --fstype=swap' \
        'logvol /var/lib/one --vgname=b2ct --name=images --size=1024 --grow --fstype=xfs' \
        'bootloader --location=mbr --boot-drive=@{disk} --timeout=5 --append="console=tty0 console=ttyS0,115200n8" --iscrypted --password=grub.pbkdf2.sha512.10000.5A17.F00D'
        put packages.ks \
        '@^virtualization-host-environment' \
        chrony \
        device-mapper-multipath \
        ethtool \
        firewalld \
        iscsi-initiator-utils \
        libvirt-client \
        libvirt-daemon-kvm \
        lvm2 \
        nvme-cli \
        openssh-server \
        policycoreutils-python-utils \
        python3 \
        python3-libselinux \
        qemu-kvm \
        rsync \
        sg3_utils \
        sudo \
        tar \
        tcpdump \
        xfsprogs
        put_file 0600 '/etc/NetworkManager/system-connections/b2ct-@{card}.nmconnection' \
        '[connection]' \
        'id=@{card}' \
        'type=ethernet' \
        '' \
        '[ethernet]' \
        'mac-address=@{mac}' \
        'mtu=9000' \
        '' \
        '[ipv4]' \
        '@dhcp method=auto' \
        '@static method=manual' \
        '@static address1=@{address}/24' \
        '@static @gateway gateway=@{gateway}' \
        '@static dns=@{dns_list}' \
        '@static dns-search=cloud.example.org;' \
        '' \
        '[ipv6]' \
        'method=disabled'
        put_file 0644 /etc/b2ct/installed.json \
        '{' \
        '  "site": "example",' \
        '  "node": "@{hostname}",' \
        '  "kind": "hypervisor",' \
        '  "roles": ["hypervisor"],' \
        '  "release": "almalinux-9",' \
        '  "b2ct_version": "<version>",' \
        '  "kickstart_sha256": "@{kickstart_sha256}",' \
        '  "installed_at": null,' \
        '  "scrubbed": false' \
        '}'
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

[network.sh]

[dialog.sh]

[unknown.sh]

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
