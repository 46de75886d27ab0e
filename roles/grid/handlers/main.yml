---
# With fair share, Slurm has looked for the grid accounts before they existed.
- name: Restart Slurm for the grid accounts
  ansible.builtin.systemd_service:
    name: slurmctld
    state: restarted
  when: not ansible_check_mode

- name: Restart the CE's ban list service
  ansible.builtin.systemd_service:
    name: b2ct-grid-bans
    daemon_reload: true
    state: restarted
  when: not ansible_check_mode

# Only if it runs: after a failed task, it would start with the package's configuration, on nginx's port.
- name: Restart ARC
  ansible.builtin.command:
    argv: "{{ item }}"
  loop:
    - [systemctl, daemon-reload]
    - [systemctl, try-restart, arc-arex, arc-arex-ws]
  changed_when: true
  when: not ansible_check_mode

- name: Restart the gate
  ansible.builtin.command:
    argv: "{{ item }}"
  loop:
    - [nginx, -t, -q]
    - [systemctl, try-reload-or-restart, b2ct-grid-gate, nginx]
  changed_when: true
  when: not ansible_check_mode
