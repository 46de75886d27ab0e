---
# Each query returns the statements that are still needed; when it returns none, nothing changes.
- name: Find anonymous accounts and test databases
  b2ct.cloud.query:
    argv: "{{ __mariadb_client }}"
    stdin: "{{ lookup('ansible.builtin.file', 'secure.sql') }}"
  register: __mariadb_open
  failed_when: __mariadb_open.rc != 0 and not ansible_check_mode

- name: Remove anonymous accounts and test databases
  ansible.builtin.command:
    argv: "{{ __mariadb_client }}"
    stdin: "{{ __mariadb_open.stdout }}"
  when: __mariadb_open.stdout | trim | length > 0
  changed_when: true  # it runs only with statements

- name: Set up OpenNebula's database and account
  block:
    - name: Compare OpenNebula's database and account with the settings
      b2ct.cloud.query:
        argv: "{{ __mariadb_client }}"
        stdin: "{{ lookup('ansible.builtin.template', 'database.sql.j2') }}"
      register: __mariadb_lacks
      failed_when: __mariadb_lacks.rc != 0 and not ansible_check_mode
      no_log: "{{ mariadb_secure_logging }}"

    - name: Create OpenNebula's database and account
      ansible.builtin.command:
        argv: "{{ __mariadb_client }}"
        stdin: "{{ __mariadb_lacks.stdout }}"
      when: __mariadb_lacks.stdout | trim | length > 0
      changed_when: true  # it runs only with statements
      no_log: "{{ mariadb_secure_logging }}"
  rescue:
    # The client quotes a statement that fails, or a part of it after "near".
    - name: Report MariaDB's error without the password
      ansible.builtin.fail:
        msg: >-
          {{ ansible_failed_result.stderr | default('') | regex_findall('(?m)^ERROR.*') | join(' ') | regex_replace(' near .*', '')
             | replace(mariadb_password, '...') | default('The MariaDB client has failed.', true) }}
