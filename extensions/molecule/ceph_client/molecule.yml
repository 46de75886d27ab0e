---
# Role ceph_client on Debian 12 with libvirt and QEMU; control1 is a cluster of Debian's Ceph, with one OSD in memory.
driver:
  name: default
