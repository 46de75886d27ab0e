---
- name: Start a single MariaDB
  ansible.builtin.command:
    argv: [python3, -I, "-", --action=start, "{{ __mariadb_service }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __mariadb_start
  changed_when: __mariadb_start.stdout | length > 0
  when: not (mariadb_galera or mariadb_failover or ansible_check_mode)

- name: Start MariaDB and enable it at boot, unless the pair does
  b2ct.cloud.systemd_service:
    name: "{{ __mariadb_service }}"
    enabled: "{{ not mariadb_failover }}"
    state: "{{ __mariadb_here | ternary('started', 'stopped') }}"

- name: Look for a pending restart of MariaDB
  b2ct.cloud.stat:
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

- name: Finish the change of the configuration in an HA pair
  ansible.builtin.import_tasks: settle_config.yml
  when: mariadb_failover and not ansible_check_mode
