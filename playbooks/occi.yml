---
- name: Set up rOCCI
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [occi]
  roles:
    - role: b2ct.cloud.rocci
