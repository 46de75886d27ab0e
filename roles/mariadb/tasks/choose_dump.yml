---
- name: Look for the dump
  ansible.builtin.stat:
    path: "{{ __mariadb_restore_path }}"
    get_checksum: false
    follow: true
  register: __mariadb_dump

- name: Refuse a dump that is not named or not there
  when: not __mariadb_dump.stat.isreg | default(false)
  block:
    - name: Read the dumps
      b2ct.cloud.query:
        argv: [python3, -I, "-", "{{ mariadb_backup_folder }}"]
        stdin: "{{ lookup('b2ct.cloud.node_script', 'database_dumps') }}"
      register: __mariadb_dumps
      failed_when: false  # a missing folder has no dumps

    - name: Ask for the name of a dump
      ansible.builtin.fail:
        msg: |-
          {{ (__mariadb_restore_path ~ ' is not a file on ' ~ inventory_hostname) if mariadb_restore_file else 'No dump is named' }}.
          Name one of these (playbook: -e mariadb_restore_file=NAME):
          {{ __mariadb_dumps.stdout | default('') | trim }}
