---
- name: Set up the squid caches
  hosts: cache
  become: true
  force_handlers: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  gather_subset: [min]
  tags: [cache]
  roles:
    - role: b2ct.cloud.squid

- name: Publish the squid caches in wpad.dat
  hosts: control
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [cache]
  roles:
    - role: b2ct.cloud.wpad

- name: Set up the CVMFS clients
  hosts: cvmfs
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [cache]
  roles:
    - role: b2ct.cloud.cvmfs_client
