---
- name: Set up certificates
  hosts: all
  become: true
  roles:
    - role: b2ct.cloud.tls

- name: Set up the database of OpenNebula
  hosts: database
  become: true
  roles:
    - role: b2ct.cloud.mariadb
