---
- name: Set up monitoring
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [monitoring]
  roles:
    - role: b2ct.cloud.monitoring
