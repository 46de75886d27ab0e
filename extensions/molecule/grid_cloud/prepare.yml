---
- name: Prepare a hypervisor with an NFS server
  ansible.builtin.import_playbook: ../two_sites/prepare.yml

- name: Set up the organisation
  ansible.builtin.import_playbook: ../grid/organisation.yml

- name: Prepare for APEL
  ansible.builtin.import_playbook: apel.yml
