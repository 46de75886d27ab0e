---
- name: Create the folder of the dumps
  b2ct.cloud.file:
    path: "{{ mariadb_backup_folder }}"
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Install the programs for backup and restore
  b2ct.cloud.template:
    src: "usr/local/sbin/{{ item }}.j2"
    dest: "/usr/local/sbin/{{ item }}"
    owner: root
    group: root
    mode: "0755"
    validate: bash -n %s
  loop: [b2ct-database-backup, b2ct-database-restore]
