---
- name: Check whether this node has the VIP
  b2ct.cloud.pair_active:
    address: "{{ opennebula_frontend_failover_address }}"
  register: __opennebula_frontend_address

- name: Set whether this node is the active one
  ansible.builtin.set_fact:
    opennebula_frontend_active: "{{ __opennebula_frontend_address.active }}"
