---
- name: Stop if the HA pair's services have moved meanwhile
  b2ct.cloud.pair_active:
    address: "{{ opennebula_frontend_failover_address }}"
    expected: "{{ __opennebula_frontend_address.active }}"
  when: opennebula_frontend_failover_address | length > 0
