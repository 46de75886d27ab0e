---
# Written by tools/old-names: change b2ct/old_names.py.
- name: Take over opennebula_frontend_host_failure
  ansible.builtin.set_fact:
    opennebula_frontend_fenced_hosts: >-
      {{ (opennebula_frontend_fenced_hosts or fence_nodes | default({})
      | reject('in', [inventory_hostname] + opennebula_frontend_failover_hosts) | list)
      if opennebula_frontend_host_failure | bool else [] }}
  when: opennebula_frontend_host_failure is defined

- name: Validate the variables that were taken over
  ansible.builtin.validate_argument_spec:
    argument_spec: >-
      {{ (lookup('ansible.builtin.file', role_path ~ '/meta/argument_specs.yml') | from_yaml).argument_specs.main.options }}
  when: >-
    opennebula_frontend_host_failure is defined
