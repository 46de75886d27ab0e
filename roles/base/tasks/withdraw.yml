---
- name: Lock former admins and users, and stop services that have left the node
  b2ct.cloud.withdraw:
    admins: "{{ base_admins }}"
    login: "{{ __base_login }}"
    # Only the inventory of a site tells which services belong on a node.
    groups: "{{ group_names if b2ct_site is defined else omit }}"
    batch_users: "{{ batch_users | default([]) if b2ct_site is defined else omit }}"
    gateway: "{{ vm_network_gateway | default('') | length > 0 }}"
  register: __base_withdrawn
  tags: [risk_restart]

- name: Report the access that still stands
  ansible.builtin.debug:
    msg: "{{ __base_withdrawn.standing | map('regex_replace', '^', inventory_hostname ~ ': ') | join('\n') }}"
  when: __base_withdrawn.standing | length > 0
  tags: [unfinished]
