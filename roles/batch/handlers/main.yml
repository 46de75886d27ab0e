---
- name: Restart the controller
  ansible.builtin.command:
    argv: [python3, -I, "-", slurmctld]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  changed_when: true
  tags: [risk_restart]
  when: not ansible_check_mode

- name: Send the configuration to the workers
  ansible.builtin.command:
    argv: [scontrol, reconfigure]
  register: __batch_sent
  # The controller has only just started.
  until: __batch_sent.rc == 0
  retries: 10
  delay: 2
  changed_when: true
  when: not ansible_check_mode

- name: Restart the overflow
  ansible.builtin.systemd_service:
    name: b2ct-overflow.service
    daemon_reload: true
    state: restarted
  when: not ansible_check_mode

- name: Export the homes
  ansible.builtin.command:
    argv: [exportfs, -r]
  changed_when: true
  when: not ansible_check_mode

- name: Reload sshd
  ansible.builtin.systemd_service:
    name: ssh
    state: reloaded
  when: not ansible_check_mode
