---
- name: Check whether this member has a certificate
  b2ct.cloud.stat:
    path: "{{ __mariadb_cert }}"
  register: __mariadb_certificate

- name: Refuse a member without a certificate
  ansible.builtin.assert:
    that: __mariadb_certificate.stat.exists or ansible_check_mode
    quiet: true
    fail_msg: >-
      {{ __mariadb_cert }} is missing, and the members of a cluster communicate over TLS only. The role tls creates it: run the
      stage base first (the role tls), or correct mariadb_galera_certificate

- name: Create the folder of the unit's drop-in
  b2ct.cloud.file:
    path: /etc/systemd/system/{{ __mariadb_member_service }}.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Let the unit wait for the network, and read its TLS key
  b2ct.cloud.config_file:
    src: etc/systemd/system/mariadb.service.d/b2ct-galera.conf.j2
    dest: /etc/systemd/system/{{ __mariadb_member_service }}.service.d/b2ct-galera.conf
    owner: root
    group: root
    mode: "0644"
  register: __mariadb_addition
  notify: "{{ 'Restart MariaDB' if mariadb_member == 'server' else 'Restart the arbitrator' }}"

- name: Install the unit that reloads a renewed certificate
  b2ct.cloud.template:
    src: etc/systemd/system/b2ct-galera-certificate.service.j2
    dest: /etc/systemd/system/b2ct-galera-certificate.service
    owner: root
    group: root
    mode: "0644"
  register: __mariadb_renewal

# Enabled only: the unit starts together with the member's service.
- name: Enable the unit that reloads a renewed certificate
  b2ct.cloud.systemd_service:
    name: b2ct-galera-certificate.service
    enabled: true
    daemon_reload: "{{ __mariadb_addition is changed or __mariadb_renewal is changed }}"
  when: not (ansible_check_mode and __mariadb_renewal is changed)
