---
- name: Load the names that differ between the distributions
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Check the settings
  ansible.builtin.include_tasks: validate.yml
  when: __rocci_enabled | bool

- name: Install rOCCI-server
  ansible.builtin.include_tasks: install.yml
  when: __rocci_enabled | bool

- name: Start rOCCI-server
  ansible.builtin.include_tasks: run.yml
  when: __rocci_enabled | bool

- name: Remove rOCCI-server
  ansible.builtin.include_tasks: remove.yml
  when: not __rocci_enabled | bool
