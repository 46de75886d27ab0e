---
- name: Restart oned
  ansible.builtin.systemd_service:
    name: opennebula
    state: restarted
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula' in __opennebula_frontend_running

- name: Restart opennebula-flow
  ansible.builtin.systemd_service:
    name: opennebula-flow
    state: restarted
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-flow' in __opennebula_frontend_running

- name: Restart opennebula-gate
  ansible.builtin.systemd_service:
    name: opennebula-gate
    state: restarted
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-gate' in __opennebula_frontend_running

- name: Restart opennebula-fireedge
  ansible.builtin.systemd_service:
    name: opennebula-fireedge
    state: restarted
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-fireedge' in __opennebula_frontend_running

- name: Restart opennebula-guacd
  ansible.builtin.systemd_service:
    name: opennebula-guacd
    state: restarted
  when: not ansible_check_mode and 'opennebula-guacd' in __opennebula_frontend_running

- name: Restart opennebula-sunstone
  ansible.builtin.systemd_service:
    name: opennebula-sunstone
    state: restarted
  when: opennebula_frontend_active and not ansible_check_mode and 'opennebula-sunstone' in __opennebula_frontend_running

- name: Let the service that executes the hooks read the new password
  ansible.builtin.systemd_service:
    name: opennebula-hem
    state: restarted
  when: not ansible_check_mode

- name: Reload oneadmin's ssh agent
  ansible.builtin.systemd_service:
    name: opennebula-ssh-agent
    state: reloaded
  when: not ansible_check_mode and 'opennebula-ssh-agent' in __opennebula_frontend_running

- name: Check nginx's configuration
  ansible.builtin.command:
    argv: [nginx, -t, -q]
  changed_when: false

- name: Reload nginx
  ansible.builtin.systemd_service:
    name: nginx
    state: reloaded
