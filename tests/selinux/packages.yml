---
# Debian's packages that a guest has besides those of the EL-shaped container: EL's name -> Debian's, and what else it provides.
audit: auditd
curl: curl
e2fsprogs: e2fsprogs
iputils: iputils-ping
kernel: linux-image-amd64
kmod: kmod
libselinux-utils: selinux-utils
lvm2: lvm2
policycoreutils: policycoreutils
python3-policycoreutils: policycoreutils-python-utils
systemd-pam: libpam-systemd
xfsprogs: xfsprogs

ipvsadm: ipvsadm
keepalived: keepalived

corosync: corosync
device-mapper-multipath: multipath-tools
dlm: dlm-controld
drbd9x-utils: [drbd-utils, kmod-drbd9x]
fence-agents-common: fence-agents
gfs2-utils: gfs2-utils
lvm2-lockd: lvm2-lockd
pacemaker: pacemaker
pacemaker-cli: pacemaker-cli-utils
resource-agents: resource-agents
iscsi-initiator-utils: open-iscsi
nfs-utils: nfs-common
psmisc: psmisc
sbd: sbd

libvirt: libvirt-daemon-system
libvirt-client: libvirt-clients
qemu-kvm: qemu-system-x86

ceph-common: ceph-common
jq: jq
qemu-img: qemu-utils
qemu-kvm-block-rbd: qemu-block-extra

# The servers that a site has elsewhere.
ceph-mon: ceph-mon
ceph-osd: ceph-osd
nfs-server: nfs-kernel-server
scsi-target-utils: tgt
