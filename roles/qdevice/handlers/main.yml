---
- name: Reload systemd for the quorum device
  ansible.builtin.systemd_service:
    daemon_reload: true
