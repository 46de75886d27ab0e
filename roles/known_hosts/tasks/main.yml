---
# All nodes of a site have the same peers, so the first node collects the keys for all.
- name: Find the host keys, once for all nodes
  ansible.builtin.import_tasks: find.yml
  vars:
    __known_hosts_new: "{{ known_hosts_peers }}"
    __known_hosts_found: {}
  run_once: true

- name: Find the host keys of this node's other peers
  ansible.builtin.include_tasks: find.yml
  vars:
    __known_hosts_new: "{{ known_hosts_peers | reject('in', __known_hosts_lines) | list }}"
    __known_hosts_found: "{{ __known_hosts_lines }}"
  when: known_hosts_peers is not subset(__known_hosts_lines)

- name: Read the known keys of unreachable nodes
  b2ct.cloud.query:
    argv: [sed, -n, "/{{ __known_hosts_marker }}/,/{{ __known_hosts_marker }}/p", /etc/ssh/ssh_known_hosts]
  register: __known_hosts_before
  # 2: there is no such file yet.
  failed_when: __known_hosts_before.rc not in [0, 2]
  when: none in __known_hosts_lines.values()

- name: Add the nodes' host keys to known_hosts
  b2ct.cloud.blockinfile:
    path: /etc/ssh/ssh_known_hosts
    create: true
    owner: root
    group: root
    mode: "0644"
    marker: "# {mark} {{ __known_hosts_marker }}"
    block: |
      {% for peer in known_hosts_peers %}
      {% set lines = __known_hosts_lines[peer] %}
      {% for line in (__known_hosts_before.stdout_lines | select('match', peer | regex_escape ~ '[, ]') if lines is none else lines) %}
      {{ line }}
      {% endfor %}
      {% endfor %}
