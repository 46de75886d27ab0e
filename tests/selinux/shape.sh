#!/bin/sh
# Turn the folder `tree` into the disk of a guest that enforces the policy in tree/tmp/policy.
# Usage, in a mount namespace of its own: shape.sh
set -eu
export LC_ALL=C.UTF-8
mount --bind /dev tree/dev
mount -t proc proc tree/proc
chroot tree sh -eu <<'INSIDE'
# --- packages: dnf would need minutes for each of them in emulation ------------------------------
rpm --install --nodeps --replacefiles /tmp/packages/*.rpm /srv/el-repository/*.rpm </dev/null
systemctl --quiet enable NetworkManager.service firewalld.service chronyd.service iscsid.socket
# Units that Debian's packages enable, and EL's do not.
systemctl --quiet disable nfs-client.target rpcbind.service rpcbind.socket virtlogd-admin.socket virtlockd-admin.socket
systemctl --quiet disable nfs-server.service nfs-blkmap.service ceph.target ceph-crash.service rbdmap.service
systemctl --quiet mask logd.service selinux-autorelabel-mark.service
# EL's name of the unit that logs in at boot, without Debian's scripts.
sed -e '\|^Exec.*/open-iscsi/|d' -e '/^Alias=/d' /usr/lib/systemd/system/open-iscsi.service >/usr/lib/systemd/system/iscsi.service
mkdir -p /etc/iscsi/nodes /etc/iscsi/send_targets
# EL's place for the settings of SBD.
sed -i 's|/etc/default/sbd|/etc/sysconfig/sbd|' /usr/lib/systemd/system/sbd.service /usr/lib/systemd/system/pacemaker.service
mkdir -p /etc/sysconfig
mv /etc/default/sbd /etc/sysconfig/
# EL's logind does not search /dev/shm for the files of a user who has logged out.
echo RemoveIPC=no >>/etc/systemd/logind.conf
# NetworkManager runs before the node has its files, and would keep connections of its own making.
printf '[main]\nno-auto-default=*\n[keyfile]\nunmanaged-devices=interface-name:lab0\n' >/etc/NetworkManager/conf.d/b2ctlab.conf

# The lab restarts ssh.service when it has written a node's identity. So this is the end of the installation.
mv /etc/systemd/system/ssh.service.d /etc/systemd/system/sshd.service.d
cat >/etc/systemd/system/ssh.service <<'UNIT'
[Service]
Type=oneshot
ExecStart=/usr/sbin/restorecon -R /etc /home
ExecStart=/usr/bin/systemctl restart NetworkManager.service sshd.service
UNIT

# --- the lab -------------------------------------------------------------------------------------
# networkd has only the card to the host. It is not enabled, because `b2ct verify` wants one such service.
systemctl --quiet disable systemd-networkd.service systemd-networkd-wait-online.service
printf '[Unit]\nWants=systemd-networkd.service no-names.service\n' >/etc/systemd/system/sshd.service.d/lab.conf
# A name server that knows no name: the guests reach nothing outside, and do not wait for an answer.
cat >/usr/local/sbin/no-names <<'PROGRAM'
#!/usr/bin/python3
import socket
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("", 53))
while True:
    query, client = server.recvfrom(512)
    server.sendto(query[:2] + b"\x81\x83" + query[4:], client)
PROGRAM
chmod 0755 /usr/local/sbin/no-names
printf '[Service]\nExecStart=/usr/local/sbin/no-names\n' >/etc/systemd/system/no-names.service
# Debian's client of MariaDB looks here when it reads no configuration.
echo 'L /run/mysqld/mysqld.sock - - - - /var/lib/mysql/mysql.sock' >/etc/tmpfiles.d/mysqld.conf

# --- the policy ----------------------------------------------------------------------------------
printf 'SELINUX=enforcing\nSELINUXTYPE=targeted\n' >/etc/selinux/config
# Each change of the policy reads all its modules again.
echo 'bzip-blocksize = 0' >>/etc/selinux/semanage.conf
mkdir -p /etc/selinux/targeted /var/lib/selinux
cp -r /tmp/policy/contexts /etc/selinux/targeted/
# Where Debian has files that EL has elsewhere.
cat >/etc/selinux/targeted/contexts/files/file_contexts.subs <<'PLACES'
/usr/lib/openssh /usr/libexec/openssh
/usr/lib/pacemaker /usr/libexec/pacemaker
/usr/lib/libvirt /usr/libexec
/usr/lib/NetworkManager/nm-dispatcher /usr/libexec/nm-dispatcher
/usr/lib/policykit-1/polkitd /usr/lib/polkit-1/polkitd
/usr/lib/drbd/drbdadm-84 /usr/sbin/drbdadm
/usr/lib/drbd/drbdsetup-84 /usr/sbin/drbdsetup
/usr/bin/stunnel4 /usr/bin/stunnel
/etc/iscsi/nodes /var/lib/iscsi/nodes
/etc/iscsi/send_targets /var/lib/iscsi/send_targets
PLACES
semodule --noreload --store targeted --priority 100 --install /tmp/policy/*.pp
rm -r /tmp/policy /tmp/packages
INSIDE
umount tree/proc
umount --lazy tree/dev
setfiles -F -m -r "$PWD/tree" tree/etc/selinux/targeted/contexts/files/file_contexts "$PWD/tree"
cp tree/boot/vmlinuz-* vmlinuz
cp tree/boot/initrd.img-* initrd.img
mke2fs -q -t ext4 -d tree -E root_owner=0:0,lazy_itable_init=1,lazy_journal_init=1 root.raw 8G
