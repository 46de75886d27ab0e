---
- name: Refuse retired variables
  ansible.builtin.fail:
    msg: "{{ query('b2ct.cloud.retired_variables') }}"
  when: query('b2ct.cloud.retired_variables') | length > 0

- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined
