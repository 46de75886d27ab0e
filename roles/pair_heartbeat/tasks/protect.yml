---
- name: Refuse what a running pair cannot change, and read the volumes' devices
  b2ct.cloud.deployed:
    pair_engine: heartbeat
    pair_units: "{{ pair_heartbeat_units }}"
    pair_volumes: "{{ pair_heartbeat_volumes }}"
    pair_links: "{{ pair_heartbeat_links }}"
  register: __pair_heartbeat_deployed
  any_errors_fatal: true
