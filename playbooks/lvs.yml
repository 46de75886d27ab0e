---
- name: Share VIPs between nodes
  hosts: all:&lvs
  become: true
  force_handlers: true
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [lvs]
  roles:
    - role: b2ct.cloud.lvs
