---
- name: Set up certificates
  hosts: control:hypervisor
  become: true
  roles:
    - role: b2ct.cloud.tls

- name: Set up a cache for the virtual machines
  hosts: cache
  become: true
  roles:
    - role: b2ct.cloud.squid

- name: Set up the servers of the institute
  ansible.builtin.import_playbook: institute.yml

- name: Run the stage of OpenNebula
  ansible.builtin.import_playbook: b2ct.cloud.opennebula
