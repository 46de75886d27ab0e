---
- name: Check whether MariaDB was installed before
  ansible.builtin.stat:
    path: "{{ __mariadb_program }}"
  register: __mariadb_installed

# Debian starts a service when its package is installed, but in a pair only one server may run.
- name: Mask the service during its installation
  ansible.builtin.file:
    src: /dev/null
    dest: /run/systemd/system/{{ __mariadb_service }}.service
    state: link
  when:
    - mariadb_failover
    - not __mariadb_installed.stat.exists
  changed_when: false  # a runtime mask, removed right after the installation

- name: Install MariaDB
  b2ct.cloud.package:
    name: "{{ __mariadb_packages + (__mariadb_galera_packages if mariadb_galera else []) }}"
    state: present

# Also after a run that was killed during the installation.
- name: Unmask the service
  ansible.builtin.file:
    path: /run/systemd/system/{{ __mariadb_service }}.service
    state: absent
  when: mariadb_failover
  changed_when: false  # see above

- name: Let a running oned restart whenever MariaDB starts
  ansible.builtin.copy:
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
  ansible.builtin.stat:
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
  register: __mariadb_configured
  notify: Restart MariaDB
