---
__ceph_client_key_file: /etc/ceph/b2ct.key
__ceph_client_virsh: virsh --quiet --connect qemu:///system
