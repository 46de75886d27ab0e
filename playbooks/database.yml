---
- name: Set up the database of OpenNebula
  hosts: database
  become: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  gather_subset: [min]
  tags: [database]
  roles:
    - role: b2ct.cloud.mariadb

- name: Let the failover pair manage the installed services
  hosts: pair_pacemaker
  become: true
  gather_subset: [min]
  tags: [database]
  roles:
    - role: b2ct.cloud.pair_pacemaker
      tags: [pair_pacemaker, control_ha]
