---
# In check mode on a new site, OpenNebula is not installed yet.
- name: Check whether OpenNebula is installed
  b2ct.cloud.stat:
    path: /etc/one/oned.conf
  register: __identity_installed

- name: Create the folder of the settings
  b2ct.cloud.file:
    path: /etc/b2ct/identity
    state: directory
    owner: root
    group: root
    mode: "0755"
