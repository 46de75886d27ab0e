---
- name: Install Heartbeat
  b2ct.cloud.package:
    name: "{{ __pair_heartbeat_packages }}"
    state: present

- name: Check whether Heartbeat is installed
  ansible.builtin.stat:
    path: "{{ __pair_heartbeat_program }}"
  register: __pair_heartbeat_installed
