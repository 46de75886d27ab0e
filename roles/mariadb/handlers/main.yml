---
# If the wait below fails, the next run changes no file. This marker tells it that the restart is still due.
- name: Record the pending restart of MariaDB
  ansible.builtin.file:
    path: "{{ __mariadb_pending_file }}"
    state: touch
    owner: root
    group: root
    mode: "0644"
  listen: Restart MariaDB

- name: Wait for transfers before MariaDB restarts
  ansible.builtin.include_tasks: transfers.yml
  listen: Restart MariaDB
  when:
    - __mariadb_here
    - not mariadb_galera or (__mariadb_was_primary | default(false))

# One server of a cluster at a time; the next one waits until this one is synchronized.
- name: Restart MariaDB
  ansible.builtin.command:
    argv: [python3, -I, "-", "{{ __mariadb_service }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  changed_when: true
  tags: [risk_restart]
  throttle: 1
  when:
    - not ansible_check_mode
    - not mariadb_failover
    - not mariadb_galera or (__mariadb_was_primary | default(false))
    - __mariadb_transfers | default({}) is not failed
  notify: Wait until this server is synchronized

# Pacemaker must not count the restart as a failure, nor that of oned, which follows it.
- name: Restart MariaDB in an HA pair
  ansible.builtin.command:
    argv: [python3, -I, "-", --attempts=3, "{{ __mariadb_service }}", opennebula]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __mariadb_restarted
  changed_when: true
  tags: [risk_restart]
  listen: Restart MariaDB
  when:
    - mariadb_failover
    - __mariadb_here
    - __mariadb_transfers | default({}) is not failed

- name: Clear the pending restart of MariaDB
  ansible.builtin.file:
    path: "{{ __mariadb_pending_file }}"
    state: absent
  listen: Restart MariaDB
  when: __mariadb_transfers | default({}) is not failed

- name: Wait until this server is synchronized
  ansible.builtin.command:
    argv: "{{ __mariadb_client }}"
    stdin: SHOW STATUS LIKE 'wsrep_local_state_comment';
  register: __mariadb_state
  until: __mariadb_state.stdout is search('Synced')
  retries: 60
  delay: 2
  changed_when: false  # read-only
  when:
    - mariadb_galera
    - not ansible_check_mode

- name: Wait for oned, which follows MariaDB
  ansible.builtin.command:
    argv: [systemctl, list-jobs, --no-legend, opennebula.service]
  register: __mariadb_oned_jobs
  until: "'opennebula' not in __mariadb_oned_jobs.stdout"
  retries: 150
  delay: 2
  changed_when: false  # read-only
  listen: Restart MariaDB
  when:
    - not mariadb_failover
    - not ansible_check_mode

- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Restart the arbitrator
  ansible.builtin.systemd_service:
    name: "{{ __mariadb_arbitrator_service }}"
    state: restarted
  when: not ansible_check_mode
