---
- name: Load the variables of this system
  ansible.builtin.import_tasks: facts.yml

- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Size the cache
  ansible.builtin.import_tasks: size.yml

- name: Install and configure squid
  ansible.builtin.import_tasks: configure.yml

- name: Start squid
  ansible.builtin.import_tasks: run.yml
