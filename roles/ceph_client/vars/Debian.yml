---
# OpenNebula's driver measures disks with jq.
__ceph_client_packages: [ceph-common, qemu-block-extra, qemu-utils, jq]
