---
- name: Converge
  hosts: all
  become: true
  gather_facts: false
  roles:
    - role: b2ct.cloud.network
