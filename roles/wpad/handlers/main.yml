---
# nginx can only check its whole configuration, not one file of it. An error stops the run before the reload.
- name: Check nginx's configuration
  ansible.builtin.command:
    argv: [nginx, -t, -q]
  changed_when: false  # read-only

- name: Reload nginx for wpad.dat
  ansible.builtin.systemd_service:
    name: nginx
    state: reloaded
  when: not ansible_check_mode
