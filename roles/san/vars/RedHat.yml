---
__san_packages: [lvm2]
__san_multipath_packages: [device-mapper-multipath]
__san_iscsi_packages: [iscsi-initiator-utils]
__san_gfs2_packages: [gfs2-utils, policycoreutils-python-utils]
# Names differ between the rebuilds of EL.
__san_repositories: [resilientstorage, resilient-storage]
# With a label for each file, the target of a live migration would relabel a disk that the source's QEMU still uses.
__san_mount_options: noatime,nosuid,nodev,context=system_u:object_r:svirt_image_t:s0
__san_iscsi_service: iscsi.service
# From EL 9 on, LVM uses only the disks that are listed in this file.
__san_devices_file: /etc/lvm/devices/system.devices
