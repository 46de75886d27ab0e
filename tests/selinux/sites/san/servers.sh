#!/bin/sh
# Start the array: a LUN for GFS2, and one for SBD.
set -eu
mkdir -p /var/lib/tgtd
truncate --size 2G /var/lib/tgtd/lun1
truncate --size 8M /var/lib/tgtd/lun2
restorecon -R /var/lib/tgtd
systemctl start tgt
tgtadm --lld iscsi --op new --mode target --tid 1 --targetname iqn.2016-01.org.example.lab:array
for lun in 1 2; do
    tgtadm --lld iscsi --op new --mode logicalunit --tid 1 --lun $lun --backing-store /var/lib/tgtd/lun$lun
done
tgtadm --lld iscsi --op new --mode account --user b2ct --password of-the-array-12
tgtadm --lld iscsi --op bind --mode account --tid 1 --user b2ct
tgtadm --lld iscsi --op bind --mode target --tid 1 --initiator-address ALL
