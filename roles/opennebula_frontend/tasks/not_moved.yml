---
- name: Stop if the HA pair's services have moved meanwhile
  b2ct.cloud.pair_active:
    address: "{{ opennebula_frontend_failover_address }}"
    expected: "{{ opennebula_frontend_active }}"
  when: opennebula_frontend_failover_address | length > 0
