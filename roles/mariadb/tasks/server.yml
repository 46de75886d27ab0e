---
- name: Check whether MariaDB was installed before
  b2ct.cloud.stat:
    path: "{{ __mariadb_program }}"
  register: __mariadb_installed

- name: Keep the working configuration
  ansible.builtin.import_tasks: keep_config.yml
  when: __mariadb_installed.stat.exists and not ansible_check_mode

- name: Keep MariaDB from starting in an HA pair
  ansible.builtin.include_tasks: hold_back.yml
  when: mariadb_failover

- name: Install MariaDB
  b2ct.cloud.package:
    name: "{{ __mariadb_packages + (__mariadb_galera_packages if mariadb_galera else []) }}"
    state: present

# The package scripts stop the server without waiting for oned's transfers, and without telling the HA manager.
- name: Leave the updates of MariaDB to b2ct update
  ansible.builtin.include_role:
    name: b2ct.cloud.package_hold
  vars:
    package_hold_name: mariadb
    package_hold_sources: [mariadb, "mariadb[0-9]*"]

# Also after a run that was killed during the installation.
- name: Unmask the service
  b2ct.cloud.file:
    path: /run/systemd/system/{{ __mariadb_service }}.service
    state: absent
  when: mariadb_failover
  changed_when: false  # see above

- name: Install the program that restarts oned between its transfers
  b2ct.cloud.node_program:
    name: follow_database
    dest: /usr/local/sbin/b2ct-follow-database

- name: Let a running oned restart whenever MariaDB starts
  b2ct.cloud.copy:
    src: mariadb.service.d/b2ct-oned.conf
    # With the slash, the folder is created.
    dest: /etc/systemd/system/{{ __mariadb_service }}.service.d/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  register: __mariadb_oned_drop_in

- name: Reload systemd for the changed unit
  ansible.builtin.systemd_service:
    daemon_reload: true
  when: mariadb_failover or __mariadb_oned_drop_in is changed

- name: Check whether MariaDB is installed
  b2ct.cloud.stat:
    path: "{{ __mariadb_program }}"
  register: __mariadb_installed

- name: Configure MariaDB
  b2ct.cloud.config_file:
    src: etc/mysql/b2ct.cnf.j2
    dest: "{{ __mariadb_configuration }}"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ __mariadb_program }} --defaults-file=%s --user=mysql --help --verbose --log-warnings=0"
  when: __mariadb_installed.stat.exists
  notify: Restart MariaDB
