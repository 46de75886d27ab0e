---
- name: Share VIPs between nodes
  hosts: "{{ query('b2ct.cloud.nodes', 'lvs') }}"
  become: true
  force_handlers: true
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [lvs]
  roles:
    - role: b2ct.cloud.lvs
