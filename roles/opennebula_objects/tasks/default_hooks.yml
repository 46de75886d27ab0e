---
- name: Create the hooks that only a new cloud gets without consent
  b2ct.cloud.opennebula_hook:
    name: "{{ item.name }}"
    type: "{{ item.type | default(omit) }}"
    resource: "{{ item.resource | default(omit) }}"
    resource_state: "{{ item.state | default(omit) }}"
    command: "{{ item.command | default(omit) }}"
    arguments: "{{ item.arguments | default(omit) }}"
    arguments_stdin: "{{ item.arguments_stdin | default(omit) }}"
    consent_hint: "{{ item.consent_hint }}"
  loop: "{{ opennebula_objects_hooks | selectattr('consent_hint', 'defined') | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    label: "{{ item.name }}"
