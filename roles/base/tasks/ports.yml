---
# Entry point for b2ct deploy. It requires that the whole role has run on the node before.
- name: Load the distribution's variables
  ansible.builtin.import_tasks: distribution.yml

- name: Set up the firewall
  ansible.builtin.include_tasks: "{{ __base_firewall_kind }}.yml"
  when: base_firewall
