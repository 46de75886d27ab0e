---
# OpenNebula's driver measures disks with jq.
__ceph_client_packages: [ceph-common, qemu-kvm-block-rbd, qemu-img, jq]
