---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Set up the VPN
  ansible.builtin.import_tasks: tunnel.yml
