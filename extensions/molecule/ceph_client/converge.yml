---
- name: Connect the hypervisor to Ceph
  hosts: ceph_client
  become: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  roles:
    - role: b2ct.cloud.ceph_client
