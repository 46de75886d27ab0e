---
# Entry point for b2ct deploy. It requires that the whole role has run on the node before.
- name: Load the distribution's variables
  ansible.builtin.import_tasks: distribution.yml

- name: Install security updates automatically
  ansible.builtin.import_tasks: updates.yml
