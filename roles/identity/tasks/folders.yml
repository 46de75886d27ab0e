---
# In check mode on a new site, OpenNebula is not installed yet.
- name: Check whether OpenNebula is installed
  ansible.builtin.stat:
    path: /etc/one/oned.conf
  register: __identity_installed

- name: Create the folder of the settings
  ansible.builtin.file:
    path: /etc/b2ct/identity
    state: directory
    owner: root
    group: root
    mode: "0755"
