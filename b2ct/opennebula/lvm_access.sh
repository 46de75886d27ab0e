#!/bin/sh
# Print the access that the LVM drivers lack: they run LVM with sudo, but write to volumes without.
# Usage: lvm_access.sh VOLUME_GROUP
sudo -n vgdisplay "$1" >/dev/null 2>&1 || echo "does not show oneadmin the volume group $1"
id -Gn 2>/dev/null | grep -qw disk || echo "does not have oneadmin in the group disk"
