---
- name: Converge
  hosts: control
  become: true
  roles:
    - role: b2ct.cloud.vm_network
    - role: b2ct.cloud.vpn
