---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Install the tunnel
  ansible.builtin.include_tasks: files.yml

- name: Start the tunnel
  ansible.builtin.include_tasks: start.yml
