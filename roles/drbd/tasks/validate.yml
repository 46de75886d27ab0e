---
- name: Check the variables
  b2ct.cloud.check_variables:
    role: drbd
  tags: [variables]

- name: Load the variables of this system
  ansible.builtin.include_tasks: facts.yml

- name: Refuse a node whose host name differs
  ansible.builtin.assert:
    that: ansible_facts['nodename'] == __drbd_here.name
    quiet: true
    fail_msg: >-
      The host name of this node is {{ ansible_facts['nodename'] }}, but DRBD expects {{ __drbd_here.name }} (drbd_nodes); run the stage base
      first

- name: Check whether the logical volumes exist
  b2ct.cloud.stat:
    path: "{{ item.disk }}"
  loop: "{{ drbd_resources }}"
  loop_control:
    label: "{{ item.name }}"
  register: __drbd_disks

- name: Refuse a missing logical volume
  ansible.builtin.assert:
    that: item.stat.exists
    quiet: true
    fail_msg: >-
      {{ item.item.disk }} is missing (drbd_resources): the node was installed without the volume {{ item.item.name }} of purpose drbd;
      create it with lvcreate, in the same size as on the other node
  loop: "{{ __drbd_disks.results }}"
  loop_control:
    label: "{{ item.item.name }}"
