---
# Written by tools/old-names: change b2ct/compat/old_names.py.
- name: Take over opennebula_frontend_host_failure
  ansible.builtin.set_fact:
    opennebula_frontend_fenced_hosts: >-
      {{ [] if not opennebula_frontend_host_failure | bool
      else opennebula_frontend_fenced_hosts if opennebula_frontend_fenced_hosts
      or 'opennebula_frontend_fenced_hosts' in hostvars[inventory_hostname]
      else fence_nodes | default({})
      | reject('in', [inventory_hostname] + opennebula_frontend_failover_hosts) | list }}
  when:
    - opennebula_frontend_host_failure is defined
    - >-
      ([] if not opennebula_frontend_host_failure | bool
      else opennebula_frontend_fenced_hosts if opennebula_frontend_fenced_hosts
      or 'opennebula_frontend_fenced_hosts' in hostvars[inventory_hostname]
      else fence_nodes | default({})
      | reject('in', [inventory_hostname] + opennebula_frontend_failover_hosts) | list)
      != opennebula_frontend_fenced_hosts

- name: Validate the variables that were taken over
  ansible.builtin.validate_argument_spec:
    argument_spec: >-
      {{ (lookup('ansible.builtin.file', role_path ~ '/meta/argument_specs.yml') | from_yaml).argument_specs.main.options }}
  when: >-
    opennebula_frontend_host_failure is defined
