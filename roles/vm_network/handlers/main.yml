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

# In an HA pair it runs on one of the two nodes: it must not start on the other one.
- name: Restart the gateway
  ansible.builtin.command:
    argv: [python3, -I, "-", b2ct-vm-gateway]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  changed_when: true # its files are new
  when: not ansible_check_mode
