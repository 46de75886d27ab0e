#!/bin/sh
# Exports a folder as docs/optional/use-nfs-or-ceph.md, NFS, says; root_squash is the default.
# Usage: nfs-server.sh FOLDER
set -eu
# sftp-server, through which the front-end reaches the files, needs an account for its UID.
getent passwd 9869 >/dev/null || {
    groupadd --system --gid 9869 oneadmin
    useradd --system --uid 9869 --gid 9869 --home-dir /var/lib/one --shell /bin/bash oneadmin
}
install -d -o 9869 -g 9869 -m 0750 "$1" "$1/0" "$1/1" "$1/100"
echo "$1 -rw,sync,no_subtree_check,anongid=9869 10.20.0.11 10.20.0.21 10.20.0.22" >/etc/exports
systemctl enable --now nfs-server
exportfs -r
