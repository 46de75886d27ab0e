---
# A reload keeps the running services. A Heartbeat that this run started has already read its configuration.
- name: Reload Heartbeat
  ansible.builtin.command:
    argv: ["{{ __pair_heartbeat_program }}", -r]
  when:
    - __pair_heartbeat_started is defined
    - __pair_heartbeat_started is not changed
    - not ansible_check_mode
  changed_when: true  # it runs only after a change

- name: Start new services of the group
  ansible.builtin.command:
    argv: [bash, -c, "{{ __pair_heartbeat_is_active }} || exit 0; exec {{ __pair_heartbeat_manager }} takegroup {{ __pair_heartbeat_key }}"]
  when:
    - __pair_heartbeat_started is defined
    - __pair_heartbeat_started is not changed
    - not ansible_check_mode
  changed_when: true  # it starts services that do not run yet

- name: Restart the watcher of the VIP
  ansible.builtin.systemd_service:
    name: b2ct-ha-vip
    state: restarted
  when: not ansible_check_mode
