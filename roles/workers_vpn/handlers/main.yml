---
- name: Restart the tunnel of workers
  ansible.builtin.systemd_service:
    name: b2ct-tunnel-workers.service
    daemon_reload: true
    state: restarted
  when: not ansible_check_mode
