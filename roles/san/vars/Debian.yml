---
__san_packages: [lvm2]
__san_multipath_packages: [multipath-tools]
__san_iscsi_packages: [open-iscsi]
__san_gfs2_packages: [gfs2-utils]
__san_repositories: []
__san_mount_options: noatime,nosuid,nodev
__san_iscsi_service: open-iscsi.service
# Debian's LVM uses all disks.
__san_devices_file: ""
