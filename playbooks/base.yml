---
- name: Set up the base of every node
  hosts: all
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [base]
  roles:
    - role: b2ct.cloud.base
    - role: b2ct.cloud.tls
      tags: [tls]
    - role: b2ct.cloud.hardware
      tags: [hardware]
