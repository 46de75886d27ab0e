---
- name: Build bridges, bonds and VLANs
  hosts: all
  become: true
  # A host whose address changes is reached elsewhere than facts would be gathered: the role does it.
  gather_facts: false
  tags: [network]
  roles:
    - role: b2ct.cloud.network
