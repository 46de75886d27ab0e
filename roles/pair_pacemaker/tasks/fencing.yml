---
- name: Check whether the other node has fence devices besides SBD
  b2ct.cloud.stat:
    path: /etc/b2ct/fence/{{ __pair_pacemaker_peer }}.json
  register: __pair_pacemaker_fence

- name: Check whether the services that fail over were set up before
  ansible.builtin.command:
    argv: [cibadmin, --query, --xpath, "//group[@id='{{ __pair_pacemaker_group }}']"]
  register: __pair_pacemaker_services
  changed_when: false  # read-only
  failed_when: false  # a new pair has none

# Pacemaker's own monitor also accepts a device that reports a running node as off.
- name: Check the other node's fence devices
  ansible.builtin.include_role:
    name: b2ct.cloud.fence
    tasks_from: peer.yml
  vars:
    __fence_peer: "{{ __pair_pacemaker_peer }}"
    __fence_peer_runs: "{{ __pair_pacemaker_peer in ansible_play_hosts }}"
    __fence_pair_exists: "{{ __pair_pacemaker_services.rc == 0 }}"
  when: __pair_pacemaker_fence.stat.exists and not ansible_check_mode
