---
- name: Let the HA pair manage the installed services
  hosts: pair_pacemaker
  become: true
  gather_facts: false
  roles:
    - role: b2ct.cloud.pair_pacemaker
