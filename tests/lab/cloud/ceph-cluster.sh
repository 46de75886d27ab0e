#!/bin/sh
# Starts Ceph with one OSD, and creates it first if necessary. See ceph_server.py.
# Usage: ceph-cluster.sh FOLDER FSID ADDRESS MARKER
set -eu
data=$1/data
libraries=$1/packages/usr/lib/x86_64-linux-gnu
fsid=$2
address=$3
marker=$4
# /run is the session's own.
run=/run/b2ct-ceph
mkdir -p $run

start() {
    [ -s "$run/$1.$2.pid" ] || "ceph-$1" --id "$2" --pid-file "$run/$1.$2.pid"
}

if [ -e "$data/created" ]; then
    start mon a
    start mgr a
    start osd 0
    exit
fi

rm -rf "$data"
mkdir -p "$data/mon" "$data/mgr" "$data/osd" "$data/no-modules"
cat >"$CEPH_CONF" <<END
[global]
fsid = $fsid
mon_host = $address
public_addr = $address
keyring = $data/keyring
run_dir = $run
crash_dir = $data
log_file = $data/\$name.log
mon_cluster_log_file = $data/cluster.log
mon_data = $data/mon
mon_data_avail_crit = 1
mgr_data = $data/mgr
mgr_module_path = $data/no-modules
osd_data = $data/osd
plugin_dir = $libraries/ceph
erasure_code_dir = $libraries/ceph/erasure-code
osd_class_dir = $libraries/rados-classes
osd_pool_default_size = 1
osd_crush_chooseleaf_type = 0
osd_memory_target = 1G
# Each snapshot that is created or removed would wait a second for the monitor.
paxos_propose_interval = 0.01
paxos_min_wait = 0.001
END
# A used disk, which BlueStore fills from the start. With its sparse rest it is larger than the hosts' disks,
# so that the scheduler prefers Ceph.
yes "$marker" | head -c 2G >"$data/osd/block"
truncate --size=100G "$data/osd/block"
ceph-authtool --create-keyring "$data/keyring" --gen-key --name mon. --cap mon 'allow *'
for name in client.admin mgr.a osd.0; do
    ceph-authtool "$data/keyring" --gen-key --name $name --cap mon 'allow *' --cap mgr 'allow *' --cap osd 'allow *'
done
monmaptool --create --fsid "$fsid" --addv a "[v2:$address:3300,v1:$address:6789]" "$data/monmap"
ceph-mon --mkfs --id a --monmap "$data/monmap"
start mon a
# Without a manager, `ceph df` reports no capacity.
start mgr a
uuid=$(cat /proc/sys/kernel/random/uuid)
ceph osd new "$uuid"
ceph-osd --mkfs --id 0 --osd-uuid "$uuid"
start osd 0

ceph osd pool create one 1
rbd pool init one
ceph auth get-or-create client.libvirt mon 'profile rbd' osd 'profile rbd pool=one' >/dev/null
touch "$data/created"
