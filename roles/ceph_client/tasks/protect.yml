---
- name: Refuse another cluster while the old one has images or VM disks
  b2ct.cloud.deployed:
    ceph:
      fsid: "{{ ceph_client_fsid }}"
      pools: "{{ ceph_client_pools }}"
  any_errors_fatal: true
