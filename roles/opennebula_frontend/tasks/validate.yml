---
- name: Check oneadmin's password
  ansible.builtin.assert:
    that:
      - opennebula_frontend_password | default('', true) | string | length >= 12
      - opennebula_frontend_password | default('', true) is not search('\s')
    fail_msg: >-
      oneadmin needs a password of 12 characters or more, without spaces: set vault_oneadmin_password in vault.yml
      (without site.yml, set opennebula_frontend_password)
    quiet: true
  no_log: "{{ opennebula_frontend_secure_logging }}"
  register: __opennebula_frontend_password_good
  failed_when: false

- name: Refuse a missing or unusable password of oneadmin
  ansible.builtin.fail:
    msg: "{{ __opennebula_frontend_password_good.msg }}"
  when: __opennebula_frontend_password_good.evaluated_to is defined

- name: Refuse a database without a password
  ansible.builtin.assert:
    that: opennebula_frontend_db_backend != 'mysql' or opennebula_frontend_db_password | default('', true) | length >= 12
    fail_msg: >-
      the database needs a password of 12 characters or more: set vault_opennebula_db_password in vault.yml, or
      opennebula: {database: sqlite} in site.yml (without site.yml, set opennebula_frontend_db_password)
    quiet: true

- name: Check whether the TLS certificate exists
  b2ct.cloud.stat:
    path: "{{ opennebula_frontend_certificate }}/fullchain.pem"
  register: __opennebula_frontend_tls

- name: Refuse to go on without a TLS certificate
  ansible.builtin.assert:
    that: __opennebula_frontend_tls.stat.exists or ansible_check_mode
    fail_msg: >-
      {{ opennebula_frontend_certificate }}/fullchain.pem is missing; run the stage base (role tls) first,
      with a certificate named opennebula in tls_certificates, or set opennebula_frontend_certificate
    quiet: true

- name: Check whether oned was started before
  b2ct.cloud.stat:
    path: "{{ __opennebula_frontend_started }}"
  register: __opennebula_frontend_bootstrapped

- name: Read which database oned uses
  b2ct.cloud.query:
    argv: [sed, -nE, '/^[[:space:]]*DB[[:space:]]*=/,/\]/s/.*BACKEND[[:space:]]*=[[:space:]]*"?([a-z]+).*/\1/p', /etc/one/oned.conf]
  register: __opennebula_frontend_db_now
  when: __opennebula_frontend_bootstrapped.stat.exists

- name: Refuse another database after the first start
  ansible.builtin.assert:
    that: __opennebula_frontend_db_now.stdout | default('') in ['', opennebula_frontend_db_backend]
    fail_msg: >-
      OpenNebula's data are in {{ __opennebula_frontend_db_now.stdout | default('') }}, but site.yml now selects
      {{ opennebula_frontend_db_backend }}: migrate them with onedb first, or undo the change in site.yml
      (the variable opennebula_frontend_db_backend)
    quiet: true
