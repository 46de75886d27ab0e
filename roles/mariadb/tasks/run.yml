---
- name: Start MariaDB and enable it at boot, unless the pair does
  ansible.builtin.systemd_service:
    name: "{{ __mariadb_service }}"
    enabled: "{{ not mariadb_failover }}"
    state: "{{ __mariadb_here | ternary('started', 'stopped') }}"

- name: Look for a pending restart of MariaDB
  ansible.builtin.stat:
    path: "{{ __mariadb_pending_file }}"
  register: __mariadb_pending

- name: Trigger the pending restart of MariaDB
  ansible.builtin.debug:
    msg: An earlier run has changed the configuration without restarting MariaDB.
  changed_when: true  # to notify the handlers
  when: __mariadb_pending.stat.exists
  notify: Restart MariaDB

# The database is created later, on a server with its final settings.
- name: Restart MariaDB now if its configuration changed
  ansible.builtin.meta: flush_handlers
