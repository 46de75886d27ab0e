---
- name: Lock former admins and users, and stop services that have left the node
  b2ct.cloud.withdraw:
    admins: "{{ base_admins }}"
    login: "{{ __base_login }}"
    groups: "{{ __base_groups if __base_of_site else omit }}"
    batch_users: "{{ batch_users | default([]) if __base_of_site else omit }}"
    gateway: "{{ vm_network_gateway | default('') | length > 0 }}"
    switches:
      opennebula_node_fence_history: "{{ opennebula_node_fence_history | default(false) | bool }}"
      opennebula_node_hold_volumes: "{{ opennebula_node_hold_volumes | default(false) | bool }}"
    pair_units: "{{ __base_pair_units if __base_knows_pair_units else omit }}"
  register: __base_withdrawn
  tags: [risk_restart]

- name: Report the access that was not revoked
  ansible.builtin.debug:
    msg: "{{ __base_withdrawn.standing | map('regex_replace', '^', inventory_hostname ~ ': ') | join('\n') }}"
  when: __base_withdrawn.standing | length > 0
  tags: [unfinished]
