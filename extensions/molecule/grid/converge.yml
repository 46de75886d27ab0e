---
- name: Create the certificates
  hosts: control
  become: true
  gather_subset: [min]
  roles:
    - role: b2ct.cloud.tls

- name: Set up the queue and its CE
  ansible.builtin.import_playbook: ../batch/converge.yml
