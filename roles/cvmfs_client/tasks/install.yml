---
- name: Install the client and autofs
  b2ct.cloud.package:
    name: "{{ __cvmfs_client_packages }}"
    state: present

- name: Check whether the client is installed
  b2ct.cloud.stat:
    path: /usr/bin/cvmfs_config
  register: __cvmfs_client_installed
