---
- name: Set up an HA pair
  hosts: all
  become: true
  gather_subset: [min]
  roles:
    - b2ct.cloud.fence
    - b2ct.cloud.drbd
    - b2ct.cloud.pair_heartbeat
