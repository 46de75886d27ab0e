---
- name: Refuse another engine while the old one runs, and read DRBD's numbers
  b2ct.cloud.deployed:
    pair_engine: "{{ drbd_engine }}"
    drbd_nodes: "{{ drbd_nodes }}"
    drbd_resources: "{{ drbd_resources }}"
  register: __drbd_deployed
  any_errors_fatal: true
