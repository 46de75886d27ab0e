---
# In an HA pair it must not start on the standby, and the module has no try-restart.
- name: Restart the tunnel to sites
  ansible.builtin.shell:
    cmd: systemctl daemon-reload && systemctl try-restart b2ct-tunnel-sites.service # noqa: command-instead-of-module
  changed_when: true # its files are new
  when: not ansible_check_mode
