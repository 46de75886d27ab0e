---
# All members reload their configuration; one that starts later reads it then.
- name: Reload Corosync's configuration
  ansible.builtin.command:
    argv: [corosync-cfgtool, -R]
  changed_when: true  # it runs only after a change
  run_once: true
  when: not ansible_check_mode
