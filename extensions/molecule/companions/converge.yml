---
- name: Set up certificates
  hosts: control
  become: true
  roles:
    - role: b2ct.cloud.tls

- name: Run the stage of OpenNebula
  ansible.builtin.import_playbook: b2ct.cloud.opennebula
