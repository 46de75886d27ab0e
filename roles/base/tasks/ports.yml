---
# A step of b2ct deploy, for a machine on which the whole role has run.
- name: Know the distribution
  ansible.builtin.import_tasks: distribution.yml

- name: Set up the firewall
  ansible.builtin.include_tasks: "{{ __base_firewall_kind }}.yml"
  when: base_firewall
