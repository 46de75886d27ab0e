---
- name: Set up the cluster and its arbitrator
  ansible.builtin.import_playbook: b2ct.cloud.storage
