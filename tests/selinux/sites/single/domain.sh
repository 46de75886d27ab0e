#!/bin/sh
# Start a domain as OpenNebula's driver does: as oneadmin, with a disk on a datastore. It must be confined.
set -eu
cd /
folder=/var/lib/one/datastores/0/999
one() { runuser -u oneadmin -- "$@"; }
one mkdir -p $folder
one truncate --size 16M $folder/disk.0
one tee $folder/deployment.0 >/dev/null <<XML
<domain type="kvm">
  <name>one-999</name>
  <memory unit="MiB">64</memory>
  <os><type arch="x86_64">hvm</type></os>
  <devices>
    <disk type="file"><driver type="raw"/><source file="$folder/disk.0"/><target dev="vda"/></disk>
  </devices>
</domain>
XML
one virsh --connect qemu:///system create $folder/deployment.0
label=$(cat "/proc/$(cat /run/libvirt/qemu/one-999.pid)/attr/current")
one virsh --connect qemu:///system destroy one-999
rm -r $folder
echo "$label" | grep ':svirt_t:s0:c'
