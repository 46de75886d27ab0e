#!/bin/sh
# Start a domain as OpenNebula's driver does: as oneadmin, with disks on a local datastore, on NFS and in Ceph. It must be confined.
set -eu
cd /
folder=/var/lib/one/datastores/0/999
on_nfs=/var/lib/one/datastores/100/999
secret=$(virsh --quiet --connect qemu:///system secret-list | awk '{print $1}')
one() { runuser -u oneadmin -- "$@"; }
one mkdir -p $folder $on_nfs
one truncate --size 16M $folder/disk.0 $on_nfs/disk.1
one tee $folder/deployment.0 >/dev/null <<XML
<domain type="kvm">
  <name>one-999</name>
  <memory unit="MiB">64</memory>
  <os><type arch="x86_64">hvm</type></os>
  <devices>
    <disk type="file"><driver type="raw"/><source file="$folder/disk.0"/><target dev="vda"/></disk>
    <disk type="file"><driver type="raw"/><source file="$on_nfs/disk.1"/><target dev="vdb"/></disk>
    <disk type="network">
      <driver type="raw"/>
      <source protocol="rbd" name="one/disk"><host name="10.77.0.11"/></source>
      <auth username="libvirt"><secret type="ceph" uuid="$secret"/></auth>
      <target dev="vdc"/>
    </disk>
  </devices>
</domain>
XML
one virsh --connect qemu:///system create $folder/deployment.0
label=$(cat "/proc/$(cat /run/libvirt/qemu/one-999.pid)/attr/current")
one virsh --connect qemu:///system destroy one-999
one rm -r $folder $on_nfs
echo "$label" | grep ':svirt_t:s0:c'
