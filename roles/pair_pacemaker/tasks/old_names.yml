---
# Written by tools/old-names: change b2ct/compat/old_names.py.
- name: Take over control_ha_address
  ansible.builtin.set_fact:
    pair_pacemaker_address: >-
      {{ control_ha_address }}
  when: control_ha_address is defined and control_ha_address | string != pair_pacemaker_address | string

- name: Take over control_ha_nodes
  ansible.builtin.set_fact:
    pair_pacemaker_nodes: >-
      {{ control_ha_nodes }}
  when: control_ha_nodes is defined and control_ha_nodes | string != pair_pacemaker_nodes | string

- name: Take over control_ha_units
  ansible.builtin.set_fact:
    pair_pacemaker_units: >-
      {{ control_ha_units }}
  when: control_ha_units is defined and control_ha_units | string != pair_pacemaker_units | string

- name: Take over control_ha_volumes
  ansible.builtin.set_fact:
    pair_pacemaker_volumes: >-
      {{ control_ha_volumes }}
  when: control_ha_volumes is defined and control_ha_volumes | string != pair_pacemaker_volumes | string

- name: Take over control_ha_fence_delay
  ansible.builtin.set_fact:
    pair_pacemaker_fence_delay: >-
      {{ control_ha_fence_delay }}
  when: control_ha_fence_delay is defined and control_ha_fence_delay | string != pair_pacemaker_fence_delay | string

- name: Take over control_ha_timeout
  ansible.builtin.set_fact:
    pair_pacemaker_timeout: >-
      {{ control_ha_timeout }}
  when: control_ha_timeout is defined and control_ha_timeout | string != pair_pacemaker_timeout | string

- name: Validate the variables that were taken over
  ansible.builtin.validate_argument_spec:
    argument_spec: >-
      {{ (lookup('ansible.builtin.file', role_path ~ '/meta/argument_specs.yml') | from_yaml).argument_specs.main.options }}
  when: >-
    control_ha_address is defined
    or control_ha_nodes is defined
    or control_ha_units is defined
    or control_ha_volumes is defined
    or control_ha_fence_delay is defined
    or control_ha_timeout is defined
