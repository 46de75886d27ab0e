---
- name: Check the servers
  ansible.builtin.import_playbook: b2ct.cloud.precheck

- name: Set up host names, time, firewall and certificates
  ansible.builtin.import_playbook: b2ct.cloud.base

- name: Set up OpenNebula and its KVM hosts
  ansible.builtin.import_playbook: b2ct.cloud.opennebula

- name: Set up Squid
  ansible.builtin.import_playbook: b2ct.cloud.cache
