---
- name: Build bridges, bonds and VLANs
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  become: true
  # The role gathers facts itself: a host whose address changes is not yet reachable at its inventory address.
  gather_facts: false
  tags: [network]
  roles:
    - role: b2ct.cloud.network
