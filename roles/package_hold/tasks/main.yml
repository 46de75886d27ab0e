---
- name: Install the program that knows the held packages
  ansible.builtin.import_tasks: install.yml

- name: Let the package manager refuse to replace held packages
  ansible.builtin.include_tasks: "{{ ansible_facts['os_family'] }}.yml"

- name: Hold the packages
  ansible.builtin.import_tasks: list.yml
