---
- name: Load the variables of this system
  ansible.builtin.include_tasks: facts.yml

- name: Check the settings
  ansible.builtin.include_tasks: validate.yml

- name: Set up CernVM's package repository
  ansible.builtin.include_tasks: repository.yml

- name: Install the client
  ansible.builtin.include_tasks: install.yml

- name: Configure the client
  ansible.builtin.include_tasks: configure.yml

- name: Mount repositories on demand
  ansible.builtin.include_tasks: mount.yml
