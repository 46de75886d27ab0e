---
- name: Install Heartbeat
  b2ct.cloud.package:
    name: "{{ __pair_heartbeat_packages }}"
    state: present

# The package scripts stop Heartbeat, which causes a failover.
- name: Leave the updates of Heartbeat to b2ct update
  ansible.builtin.include_role:
    name: b2ct.cloud.package_hold
  vars:
    package_hold_name: heartbeat
    package_hold_sources: [heartbeat]

- name: Check whether Heartbeat is installed
  b2ct.cloud.stat:
    path: "{{ __pair_heartbeat_program }}"
  register: __pair_heartbeat_installed

# Heartbeat drops a message that its timer interrupts between two writes, and may then start the services on no node.
- name: Make Heartbeat's scripts send each message in one write
  b2ct.cloud.replace:
    path: /etc/ha.d/shellfuncs
    regexp: \| cat - >> \$HA_FIFO$
    replace: "| dd bs=64K iflag=fullblock status=none >> $HA_FIFO"
  when: __pair_heartbeat_installed.stat.exists
