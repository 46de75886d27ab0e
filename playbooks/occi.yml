---
- name: Set up rOCCI
  hosts: control
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [occi]
  roles:
    - role: b2ct.cloud.rocci
