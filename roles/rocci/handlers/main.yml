---
- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Load rOCCI-server's firewall
  ansible.builtin.systemd_service:
    name: b2ct-rocci-firewall.service
    state: restarted
  when: not ansible_check_mode

- name: Restart rOCCI-server's gate
  ansible.builtin.systemd_service:
    name: b2ct-rocci-gate.service
    state: restarted
  when: not ansible_check_mode

- name: Restart rOCCI-server
  ansible.builtin.systemd_service:
    name: rocci.service
    state: restarted
  when: not ansible_check_mode

# nginx can only check its whole configuration, not one file of it. An error stops the run before the reload.
- name: Check nginx's configuration
  ansible.builtin.command:
    argv: [nginx, -t, -q]
  changed_when: false  # read-only

- name: Reload nginx for rOCCI-server
  ansible.builtin.systemd_service:
    name: nginx
    state: reloaded
  when: not ansible_check_mode
