#!/bin/sh
# Deletes oneadmin's keys and passwords on a node that leaves the site. Directories on shared storage are kept and printed.
set -eu

for folder in /var/lib/one/.ssh /var/lib/one/.one /etc/one; do
    [ -d $folder ] || continue
    case $(stat --file-system --format=%T $folder/.) in
    nfs* | gfs* | ceph | fuse* | lustre | gpfs | ocfs2)
        echo "$folder, which other nodes may have, too"
        continue
        ;;
    esac
    case $folder in
    *.ssh) rm -f $folder/id_rsa* $folder/known_hosts* ;;
    *.one) rm -f $folder/*_auth $folder/*_key ;;
    *) find $folder -maxdepth 1 -type f -name 'oned.conf*' -exec sed -i 's/\(PASSWD *= *\)"[^"]*"/\1""/' {} + ;;
    esac
done
