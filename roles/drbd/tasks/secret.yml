---
- name: Look for an unfinished key rotation
  b2ct.cloud.stat:
    path: /var/lib/b2ct/next-key/drbd
  register: __drbd_next_key

- name: Refuse to choose between the old key and the new one
  ansible.builtin.assert:
    that: not __drbd_next_key.stat.exists
    quiet: true
    fail_msg: "a change of the key was interrupted; finish it with: b2ct rotate SITE pair"

- name: Create the folder of the pair's secrets
  b2ct.cloud.file:
    path: "{{ __drbd_secret | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Read the secret if this node has it
  b2ct.cloud.query:
    argv: [cat, "{{ __drbd_secret }}"]
  register: __drbd_read
  failed_when: false  # a new node has none
  no_log: "{{ drbd_secure_logging }}"

- name: Refuse to make a secret while the other node may have one
  ansible.builtin.assert:
    that: __drbd_read.rc == 0 or drbd_nodes | map(attribute='host') | difference(ansible_play_hosts) | length == 0
    quiet: true
    fail_msg: "this node is new, and {{ __drbd_peer.host }} may already have the secret: run the stage for both nodes"

- name: Use the existing secret, or generate one
  ansible.builtin.set_fact:
    __drbd_password: "{{ __drbd_known | select | first | default(__drbd_new, true) }}"
  vars:
    __drbd_known: >-
      {{ drbd_nodes | map(attribute='host') | map('extract', hostvars) | map(attribute='__drbd_read', default={})
         | map(attribute='stdout', default='') | map('trim') | list }}
    __drbd_new: "{{ lookup('ansible.builtin.password', '/dev/null', chars=['ascii_letters', 'digits'], length=40) }}"
  run_once: true
  when: drbd_nodes | map(attribute='host') | difference(ansible_play_hosts) | length == 0
  no_log: "{{ drbd_secure_logging }}"

- name: Write the secret
  b2ct.cloud.copy:
    content: "{{ __drbd_password | default(__drbd_read.stdout | trim) }}\n"
    dest: "{{ __drbd_secret }}"
    owner: root
    group: root
    mode: "0600"
  diff: false
  no_log: "{{ drbd_secure_logging }}"
