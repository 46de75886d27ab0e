---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined
