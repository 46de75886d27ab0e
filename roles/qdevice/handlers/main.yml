---
- name: Reload systemd for the quorum device
  ansible.builtin.systemd_service:
    daemon_reload: true
  listen: Apply the drop-in of the quorum device

- name: Restart corosync-qnetd
  ansible.builtin.systemd_service:
    name: corosync-qnetd
    state: restarted
  listen: Apply the drop-in of the quorum device
  when: __qdevice_is_arbitrator and not ansible_check_mode
