---
- name: Install the programs
  ansible.builtin.import_tasks: backup_programs.yml

- name: Install the helpers of the restore
  b2ct.cloud.node_program:
    name: database_{{ item }}
    dest: /usr/local/sbin/b2ct-database-{{ item }}
  loop: [dumps, receipts]

- name: Install the timer of backups
  b2ct.cloud.template:
    src: "etc/systemd/system/{{ item }}.j2"
    dest: "/etc/systemd/system/{{ item }}"
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-database-backup.service, b2ct-database-backup.timer]
  register: __mariadb_units

- name: Start the timer of backups
  b2ct.cloud.systemd_service:
    name: b2ct-database-backup.timer
    enabled: true
    state: "{{ 'restarted' if __mariadb_units is changed else 'started' }}"
    daemon_reload: "{{ __mariadb_units is changed }}"
  when: __mariadb_installed.stat.exists or not ansible_check_mode
