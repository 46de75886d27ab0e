---
- name: Check whether Heartbeat was set up before
  b2ct.cloud.stat:
    path: /etc/ha.d/haresources
  register: __pair_heartbeat_resources

- name: Check the other node's fence devices
  ansible.builtin.include_role:
    name: b2ct.cloud.fence
    tasks_from: peer.yml
  vars:
    __fence_peer: "{{ __pair_heartbeat_peer.host }}"
    __fence_peer_runs: "{{ __pair_heartbeat_peer.host in ansible_play_hosts }}"
    __fence_pair_exists: "{{ ansible_play_hosts | map('extract', hostvars, ['__pair_heartbeat_resources', 'stat', 'exists']) is any }}"
  when: not ansible_check_mode
