---
- name: Check whether this machine has the failover address
  b2ct.cloud.pair_active:
    address: "{{ opennebula_frontend_failover_address }}"
  register: __opennebula_frontend_address

- name: Set whether this machine is the active one
  ansible.builtin.set_fact:
    opennebula_frontend_active: "{{ __opennebula_frontend_address.active }}"
