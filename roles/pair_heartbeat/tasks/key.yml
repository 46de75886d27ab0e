---
- name: Look for an unfinished key rotation
  b2ct.cloud.stat:
    path: /var/lib/b2ct/next-key/pair_heartbeat
  register: __pair_heartbeat_next_key

- name: Refuse to choose between the old key and the new one
  ansible.builtin.assert:
    that: not __pair_heartbeat_next_key.stat.exists
    quiet: true
    fail_msg: "a change of the key was interrupted; finish it with: b2ct rotate SITE pair"

- name: Read the key if this node has it
  b2ct.cloud.query:
    argv: [sed, -n, "s/^1 sha1 //p", /etc/ha.d/authkeys]
  register: __pair_heartbeat_read
  failed_when: false  # a new node has none
  no_log: "{{ pair_heartbeat_secure_logging }}"

- name: Refuse to make a key while the other node may have one
  ansible.builtin.assert:
    that: >-
      __pair_heartbeat_read.stdout | trim | length > 0
      or pair_heartbeat_nodes | map(attribute='host') | difference(ansible_play_hosts) | length == 0
    quiet: true
    fail_msg: "this node is new, and {{ __pair_heartbeat_peer.host }} may already have the key: run the stage for both nodes"

- name: Use the existing key, or generate a new one
  ansible.builtin.set_fact:
    __pair_heartbeat_password: "{{ __pair_heartbeat_known | select | first | default(__pair_heartbeat_new, true) }}"
  vars:
    __pair_heartbeat_known: >-
      {{ pair_heartbeat_nodes | map(attribute='host') | map('extract', hostvars) | map(attribute='__pair_heartbeat_read', default={})
         | map(attribute='stdout', default='') | map('trim') | list }}
    __pair_heartbeat_new: "{{ lookup('ansible.builtin.password', '/dev/null', chars=['ascii_letters', 'digits'], length=40) }}"
  run_once: true
  when: pair_heartbeat_nodes | map(attribute='host') | difference(ansible_play_hosts) | length == 0
  no_log: "{{ pair_heartbeat_secure_logging }}"

- name: Write the key
  b2ct.cloud.template:
    src: etc/ha.d/authkeys.j2
    dest: /etc/ha.d/authkeys
    owner: root
    group: root
    mode: "0600"
  diff: false
  when: __pair_heartbeat_installed.stat.exists
  no_log: "{{ pair_heartbeat_secure_logging }}"
  notify: Reload Heartbeat
