---
# try-restart is enough: the guard is socket-activated, so the next API call starts it.
- name: Restart the guard
  ansible.builtin.command: # noqa: command-instead-of-module
    argv: [systemctl, try-restart, b2ct-guard.service]
  # An interrupted run may have left an old guard running, which does not enforce the restrictions that oned no longer applies.
  listen: Restart oned
  changed_when: true

# If the wait below fails, the next run changes no file. This marker tells it that the restart is still due.
- name: Record the pending restart of oned
  ansible.builtin.file:
    path: "{{ __opennebula_frontend_pending_file }}"
    state: touch
    owner: root
    group: root
    mode: "0644"
  listen: Restart oned
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula' in __opennebula_frontend_running

- name: Wait for transfers before oned restarts
  ansible.builtin.include_tasks: transfers.yml
  listen: Restart oned
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula' in __opennebula_frontend_running

# The program "restart" keeps Pacemaker from counting a restart as a failure, and starts nothing on a standby node.
# On a busy node, oned can fail to start with "Driver initialization time out".
- name: Restart oned
  ansible.builtin.command:
    argv: [python3, -I, "-", --attempts=4, opennebula]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_restarted
  changed_when: true
  tags: [risk_restart]
  when:
    - opennebula_frontend_active and not ansible_check_mode and 'opennebula' in __opennebula_frontend_running
    - __opennebula_frontend_transfers | default({}) is not failed

- name: Restart opennebula-scheduler
  ansible.builtin.command:
    argv: [python3, -I, "-", opennebula-scheduler]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_scheduler_restarted
  changed_when: true
  tags: [risk_restart]
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-scheduler' in __opennebula_frontend_running

- name: Restart the dispatcher
  ansible.builtin.systemd_service:
    name: b2ct-dispatcher
    state: restarted
    daemon_reload: true
  when: opennebula_frontend_active and not ansible_check_mode

- name: Restart opennebula-flow
  ansible.builtin.command:
    argv: [python3, -I, "-", opennebula-flow]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_flow_restarted
  changed_when: true
  tags: [risk_restart]
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-flow' in __opennebula_frontend_running

- name: Restart opennebula-gate
  ansible.builtin.command:
    argv: [python3, -I, "-", opennebula-gate]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_gate_restarted
  changed_when: true
  tags: [risk_restart]
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-gate' in __opennebula_frontend_running

- name: Restart opennebula-fireedge
  ansible.builtin.command:
    argv: [python3, -I, "-", opennebula-fireedge]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_fireedge_restarted
  changed_when: true
  tags: [risk_restart]
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-fireedge' in __opennebula_frontend_running

- name: Restart opennebula-guacd
  ansible.builtin.systemd_service:
    name: opennebula-guacd
    state: restarted
  when: not ansible_check_mode and 'opennebula-guacd' in __opennebula_frontend_running

- name: Restart opennebula-sunstone
  ansible.builtin.command:
    argv: [python3, -I, "-", opennebula-sunstone]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __opennebula_frontend_sunstone_restarted
  changed_when: true
  tags: [risk_restart]
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-sunstone' in __opennebula_frontend_running

- name: Let the service that executes the hooks read the new password
  ansible.builtin.systemd_service:
    name: opennebula-hem
    state: restarted
  when: opennebula_frontend_active and not ansible_check_mode

- name: Reload oneadmin's ssh agent
  ansible.builtin.systemd_service:
    name: opennebula-ssh-agent
    state: reloaded
  when: not ansible_check_mode and 'opennebula-ssh-agent' in __opennebula_frontend_running

- name: Clear the pending restart of oned
  ansible.builtin.file:
    path: "{{ __opennebula_frontend_pending_file }}"
    state: absent
  listen: Restart oned
  when: __opennebula_frontend_transfers | default({}) is not failed

- name: Copy the probes to the hypervisors
  ansible.builtin.command:
    argv: [runuser, -u, oneadmin, --, onehost, sync, --force]
    chdir: /var/lib/one
  register: __opennebula_frontend_synced
  changed_when: true  # --force copies them in any case
  failed_when: false  # one unreachable hypervisor must not end the stage; the next handler reports it
  when: opennebula_frontend_active and not ansible_check_mode

- name: Report hypervisors that lack the new probes
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: not all hypervisors have the filter for PCI devices; as oneadmin, repeat onehost sync --force
      ({{ (__opennebula_frontend_synced.stderr or __opennebula_frontend_synced.stdout).split() | join(' ') | truncate(200) }})
  listen: Copy the probes to the hypervisors
  when: __opennebula_frontend_synced.rc | default(0) != 0
  tags: [unfinished]

- name: Check nginx's configuration
  ansible.builtin.command:
    argv: [nginx, -t, -q]
  changed_when: false

- name: Reload nginx
  ansible.builtin.systemd_service:
    name: nginx
    state: reloaded
