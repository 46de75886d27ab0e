---
- name: Prepare as for the first year
  ansible.builtin.import_playbook: ../first_year/prepare.yml
