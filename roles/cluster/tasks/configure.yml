---
- name: Look for an unfinished key rotation
  b2ct.cloud.stat:
    path: /var/lib/b2ct/next-key/cluster
  register: __cluster_next_key

- name: Refuse to choose between the old key and the new one
  ansible.builtin.assert:
    that: not __cluster_next_key.stat.exists
    quiet: true
    fail_msg: "a change of the key was interrupted; finish it with: b2ct rotate SITE cluster (for a failover pair: pair)"

- name: Read the cluster's key
  ansible.builtin.slurp:
    src: "{{ __cluster_key }}"
  register: __cluster_slurped
  failed_when: false  # a new member has none
  no_log: "{{ cluster_secure_logging }}"

# A key found on any member is the cluster's key; if none has one, the cluster is new. 256 hex digits are 1,024 bits.
- name: Use the existing key, or generate a new one
  ansible.builtin.set_fact:
    __cluster_secret: >-
      {{ __cluster_known[0] | b64decode if __cluster_known
         else lookup('ansible.builtin.password', '/dev/null', length=256, chars=['0123456789abcdef']) }}
  run_once: true
  vars:
    __cluster_known: >-
      {{ ansible_play_hosts | map('extract', hostvars)
         | selectattr('__cluster_slurped.content', 'defined') | map(attribute='__cluster_slurped.content') | list }}
  no_log: "{{ cluster_secure_logging }}"

- name: Create the configuration's folder
  b2ct.cloud.file:
    path: /etc/corosync
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the cluster's key
  b2ct.cloud.copy:
    content: "{{ __cluster_secret }}"
    dest: "{{ __cluster_key }}"
    owner: root
    group: root
    mode: "0400"
  no_log: "{{ cluster_secure_logging }}"

- name: Configure Corosync
  b2ct.cloud.config_file:
    src: etc/corosync/corosync.conf.j2
    dest: /etc/corosync/corosync.conf
    owner: root
    group: root
    mode: "0644"
  notify: Reload Corosync's configuration
