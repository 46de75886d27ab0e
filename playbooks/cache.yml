---
- name: Set up the squid caches
  hosts: "{{ query('b2ct.cloud.nodes', 'cache') }}"
  become: true
  force_handlers: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  gather_subset: [min]
  tags: [cache]
  roles:
    - role: b2ct.cloud.squid

- name: Publish the squid caches in wpad.dat
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [cache]
  roles:
    - role: b2ct.cloud.wpad

- name: Set up the CVMFS clients
  hosts: "{{ query('b2ct.cloud.nodes', 'cvmfs') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [cache]
  roles:
    - role: b2ct.cloud.cvmfs_client
