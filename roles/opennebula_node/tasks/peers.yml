---
- name: Add the nodes' host keys to known_hosts
  ansible.builtin.include_role:
    name: b2ct.cloud.known_hosts
    rolespec_validate: false  # its one variable comes from validated ones
  vars:
    known_hosts_peers: "{{ __opennebula_node_peers }}"
  when: __opennebula_node_peers | length > 0
