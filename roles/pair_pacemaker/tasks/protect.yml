---
- name: Refuse what a running pair cannot change, and read the volumes' devices
  b2ct.cloud.deployed:
    pair_engine: pacemaker
    pair_units: "{{ pair_pacemaker_units }}"
    pair_volumes: "{{ pair_pacemaker_volumes }}"
  register: __pair_pacemaker_deployed
  any_errors_fatal: true
