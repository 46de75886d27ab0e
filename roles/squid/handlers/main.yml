---
- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Restart squid
  ansible.builtin.command:
    argv: [python3, -I, "-", "{{ __squid_chosen.service }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  changed_when: true
  tags: [risk_restart]
  register: __squid_restarted
  when: not ansible_check_mode

- name: Reload squid
  ansible.builtin.command:
    argv: [python3, -I, "-", --action=reload, "{{ __squid_chosen.service }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  changed_when: true
  when: not (ansible_check_mode or __squid_restarted.changed | default(false))
