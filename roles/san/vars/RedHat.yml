---
__san_packages: [lvm2]
__san_multipath_packages: [device-mapper-multipath]
__san_iscsi_packages: [iscsi-initiator-utils]
__san_gfs2_packages: [gfs2-utils, policycoreutils-python-utils]
__san_iscsi_service: iscsi.service
# From EL 9 on, LVM uses only the disks that are listed in this file.
__san_devices_file: /etc/lvm/devices/system.devices
