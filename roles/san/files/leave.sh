#!/bin/sh
# On a node that leaves the site: deletes the CHAP password, also from the records of the targets.
set -eu

for folder in /etc/iscsi /var/lib/iscsi; do
    [ ! -d $folder ] || find $folder -type f -exec grep -qs '^[a-z.]*\.auth\.password' {} \; -exec sed -i '/^[a-z.]*\.auth\.password/d' {} +
done
