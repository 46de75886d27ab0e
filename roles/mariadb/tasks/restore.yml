---
- name: Refuse to replace the database without consent
  ansible.builtin.assert:
    that: mariadb_restore_consent | bool
    quiet: true
    fail_msg: >-
      This replaces the whole database {{ mariadb_database }} on {{ inventory_hostname }} with
      {{ mariadb_restore_file | default('a dump in ' ~ mariadb_backup_folder, true) }};
      consent with: -e mariadb_restore_consent=true

- name: Restore the dump
  ansible.builtin.command:
    argv: >-
      {{ [__mariadb_restore_program, '--replace-database'] + (['--discard-current'] if mariadb_restore_discard | bool else [])
         + ([__mariadb_restore_path] if mariadb_restore_file else []) }}
  register: __mariadb_restored
  changed_when: true  # it replaces everything

- name: Report what was restored
  ansible.builtin.debug:
    msg: "{{ __mariadb_restored.stdout_lines }}"
  when: __mariadb_restored.stdout_lines is defined
