---
# oned reads the password of this file only at its first start; password_change.yml applies later changes.
- name: Create oneadmin's folder
  b2ct.cloud.file:
    path: /var/lib/one/.one
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "0700"
  when: __opennebula_frontend_installed.stat.exists

- name: Write the password file for oned's first start
  b2ct.cloud.opennebula_login:
    password: "{{ opennebula_frontend_password }}"
    first_start: true
  when:
    - __opennebula_frontend_installed.stat.exists
    - not __opennebula_frontend_bootstrapped.stat.exists
