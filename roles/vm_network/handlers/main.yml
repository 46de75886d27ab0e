---
- name: Reload the units of the network
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Connect the bridge again
  ansible.builtin.systemd_service:
    name: b2ct-vm-network.service
    state: restarted
    daemon_reload: true
  when: not ansible_check_mode

# In a failover pair it runs on one of the two machines: it must not start on the other one.
- name: Restart the gateway
  ansible.builtin.command:
    argv: [systemctl, try-restart, b2ct-vm-gateway.service]
  changed_when: true # its files are new
  when: not ansible_check_mode
