---
- name: Copy the packages' drivers to the replicated volume
  ansible.builtin.command:
    argv: [sh, -c, "{{ lookup('ansible.builtin.file', 'drivers.sh') }}", drivers.sh, repair]
  register: __opennebula_frontend_copied
  changed_when: __opennebula_frontend_copied.stdout | length > 0
  when: opennebula_frontend_failover_address | length > 0 and __opennebula_frontend_installed.stat.exists
