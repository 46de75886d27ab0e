---
- name: Prepare as for the first tutorial
  ansible.builtin.import_playbook: ../first_cloud/prepare.yml
