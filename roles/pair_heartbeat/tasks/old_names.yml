---
# Written by tools/old-names: change b2ct/compat/old_names.py.
- name: Take over heartbeat_address
  ansible.builtin.set_fact:
    pair_heartbeat_address: >-
      {{ heartbeat_address }}
  when: heartbeat_address is defined and heartbeat_address | string != pair_heartbeat_address | string

- name: Take over heartbeat_nodes
  ansible.builtin.set_fact:
    pair_heartbeat_nodes: >-
      {{ heartbeat_nodes }}
  when: heartbeat_nodes is defined and heartbeat_nodes | string != pair_heartbeat_nodes | string

- name: Take over heartbeat_units
  ansible.builtin.set_fact:
    pair_heartbeat_units: >-
      {{ heartbeat_units }}
  when: heartbeat_units is defined and heartbeat_units | string != pair_heartbeat_units | string

- name: Take over heartbeat_volumes
  ansible.builtin.set_fact:
    pair_heartbeat_volumes: >-
      {{ heartbeat_volumes }}
  when: heartbeat_volumes is defined and heartbeat_volumes | string != pair_heartbeat_volumes | string

- name: Take over heartbeat_deadtime
  ansible.builtin.set_fact:
    pair_heartbeat_deadtime: >-
      {{ heartbeat_deadtime }}
  when: heartbeat_deadtime is defined and heartbeat_deadtime | string != pair_heartbeat_deadtime | string

- name: Take over heartbeat_keepalive
  ansible.builtin.set_fact:
    pair_heartbeat_keepalive: >-
      {{ heartbeat_keepalive }}
  when: heartbeat_keepalive is defined and heartbeat_keepalive | string != pair_heartbeat_keepalive | string

- name: Take over heartbeat_links
  ansible.builtin.set_fact:
    pair_heartbeat_links: >-
      {{ heartbeat_links }}
  when: heartbeat_links is defined and heartbeat_links | string != pair_heartbeat_links | string

- name: Take over heartbeat_secure_logging
  ansible.builtin.set_fact:
    pair_heartbeat_secure_logging: >-
      {{ heartbeat_secure_logging }}
  when: heartbeat_secure_logging is defined and heartbeat_secure_logging | string != pair_heartbeat_secure_logging | string

- name: Validate the variables that were taken over
  ansible.builtin.validate_argument_spec:
    argument_spec: >-
      {{ (lookup('ansible.builtin.file', role_path ~ '/meta/argument_specs.yml') | from_yaml).argument_specs.main.options }}
  when: >-
    heartbeat_address is defined
    or heartbeat_nodes is defined
    or heartbeat_units is defined
    or heartbeat_volumes is defined
    or heartbeat_deadtime is defined
    or heartbeat_keepalive is defined
    or heartbeat_links is defined
    or heartbeat_secure_logging is defined
