---
- name: Tie the services for hooks and showback to oned
  b2ct.cloud.copy:
    src: "{{ item }}.service.d/b2ct.conf"
    dest: /etc/systemd/system/{{ item }}.service.d/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  loop: [opennebula-hem, opennebula-showback]

# This also covers the drop-ins for the proxy and the storage guard. It is not a handler, because oned starts before handlers run. It
# always runs, because the previous run may have been killed after writing a drop-in.
- name: Reload systemd for the drop-ins
  ansible.builtin.systemd_service:
    daemon_reload: true

# Handlers restart only services that already run: the others read their new configuration when they start below. A second start of
# oned takes a minute, and interrupts the initialization of the first one.
- name: List the running services
  b2ct.cloud.query:
    argv: "{{ ['systemctl', 'is-active'] + __opennebula_frontend_managed }}"
  register: __opennebula_frontend_states
  # 3 and 4: one of them does not run, or does not exist.
  failed_when: __opennebula_frontend_states.rc not in [0, 3, 4]

- name: Look for a pending restart of oned
  b2ct.cloud.stat:
    path: "{{ __opennebula_frontend_pending_file }}"
  register: __opennebula_frontend_pending

- name: Trigger the pending restart of oned
  ansible.builtin.debug:
    msg: An earlier run has changed the configuration without restarting oned.
  changed_when: true  # to notify the handlers
  when: __opennebula_frontend_pending.stat.exists
  # The interrupted run also skipped the handlers that follow oned's.
  notify:
    - Restart oned
    - Restart opennebula-scheduler
    - Restart opennebula-flow
    - Restart opennebula-gate
    - Restart opennebula-fireedge
    - Restart opennebula-guacd
    - Restart opennebula-sunstone
    - Reload oneadmin's ssh agent

- name: Check that oned belongs on the same node as before
  ansible.builtin.import_tasks: not_moved.yml

- name: Let the HA pair start OpenNebula
  b2ct.cloud.file:
    path: "{{ __opennebula_frontend_unconfigured }}"
    state: absent

- name: Wait for transfers before oned stops
  ansible.builtin.include_tasks: transfers.yml
  when: not opennebula_frontend_active and 'opennebula' in __opennebula_frontend_running

# oned starts first: the other services need the files that it writes at its first start, and the opennebula_objects role needs its API.
# On a busy node, oned can fail to start with "Driver initialization time out".
- name: Start oned
  ansible.builtin.command:
    argv: "{{ ['python3', '-I', '-', '--attempts=4', '--action=start'] + __opennebula_frontend_core }}"
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_start
  changed_when: __opennebula_frontend_start.stdout | length > 0
  when: opennebula_frontend_active and not ansible_check_mode

- name: Enable oned, or keep it stopped
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: "{{ opennebula_frontend_active and opennebula_frontend_failover_address | length == 0 }}"
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"
  loop: "{{ __opennebula_frontend_core }}"
  when: __opennebula_frontend_installed.stat.exists

- name: Restart oned now if its configuration changed
  ansible.builtin.meta: flush_handlers

- name: Finish the change of the configuration
  ansible.builtin.import_tasks: settle_config.yml
  when: not ansible_check_mode

- name: Wait until oned answers
  ansible.builtin.wait_for:
    host: 127.0.0.1
    port: 2633
    timeout: "{{ opennebula_frontend_start_timeout }}"
    msg: "oned does not answer on port 2633; see /var/log/one/oned.log and journalctl -u opennebula"
  when:
    - opennebula_frontend_active
    - not ansible_check_mode

- name: Wait until oned has created the other services' accounts
  ansible.builtin.wait_for:
    path: "{{ __opennebula_frontend_started }}"
    timeout: "{{ opennebula_frontend_start_timeout }}"
    msg: "oned wrote no {{ __opennebula_frontend_started }}; see /var/log/one/oned.log. If only the HA peer has it, run b2ct ha switch"
  when:
    - opennebula_frontend_active
    - not ansible_check_mode

# Runs before the other services start, because some of them read serveradmin's password only at startup.
- name: Set up the services' account
  ansible.builtin.import_tasks: serveradmin.yml
  when:
    - opennebula_frontend_active
    - not ansible_check_mode or 'opennebula' in __opennebula_frontend_running

- name: Restart the other services now if their account has changed
  ansible.builtin.meta: flush_handlers

- name: Check that the other services belong on the same node as before
  ansible.builtin.import_tasks: not_moved.yml

- name: Start the other services, or keep them stopped
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: "{{ opennebula_frontend_active and opennebula_frontend_failover_address | length == 0 }}"
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"
  loop: "{{ __opennebula_frontend_others }}"
  when: __opennebula_frontend_installed.stat.exists

# systemd reports them as started as soon as their process exists; some of them fail a few seconds later.
- name: Wait until the other services answer
  ansible.builtin.wait_for:
    host: 127.0.0.1
    port: "{{ item.port }}"
    timeout: "{{ opennebula_frontend_start_timeout }}"
    msg: "{{ item.unit }} does not answer on port {{ item.port }}; see journalctl -u {{ item.unit }}.
      If it is only slow, raise opennebula_frontend_start_timeout"
  loop: "{{ __opennebula_frontend_listening }}"
  loop_control:
    label: "{{ item.unit }}"
  when:
    - opennebula_frontend_active
    - not ansible_check_mode
