---
- name: Add the machines' host keys to known_hosts
  ansible.builtin.include_role:
    name: b2ct.cloud.known_hosts
  vars:
    known_hosts_peers: "{{ opennebula_frontend_peers }}"
  when: opennebula_frontend_peers | length > 0
