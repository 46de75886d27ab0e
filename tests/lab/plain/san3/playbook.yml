---
- name: Share a LUN
  hosts: all
  become: true
  any_errors_fatal: true
  gather_subset: [min]
  roles:
    - b2ct.cloud.cluster
    - b2ct.cloud.san
