---
- name: Inspect the disks, and refuse those that hold other data
  b2ct.cloud.san_disks:
    luns: "{{ san_luns }}"
    volume_group: "{{ san_volume_group }}"
    cluster: "{{ (san_driver == 'gfs2') | ternary(san_cluster, '') }}"
    erase: "{{ san_erase }}"
    mount: "{{ (san_driver == 'gfs2') | ternary(san_mount, '') }}"
  register: __san_seen
  any_errors_fatal: true  # no other member may format a disk that one has refused

- name: Refuse disks whose sizes differ between the hosts
  ansible.builtin.assert:
    that: __san_sizes | unique | length <= 1
    quiet: true
    fail_msg: "The hosts see different sizes: {{ __san_sizes | unique | join('; ') }}"
  run_once: true
  vars:
    __san_sizes: >-
      {{ ansible_play_hosts | map('extract', hostvars) | selectattr('__san_seen.sizes', 'defined')
         | map(attribute='__san_seen.sizes') | list }}

- name: Refuse to erase a disk that another member may be using
  ansible.builtin.assert:
    that: __san_seen.erases | length == 0 or __san_absent | length == 0
    quiet: true
    fail_msg: >-
      {{ __san_seen.erases | join(', ') }} would be erased, and {{ __san_absent | join(', ') }} did not check whether it is in use there: run
      this for all members together
  vars:
    __san_absent: "{{ san_members | difference(ansible_play_hosts) }}"
