---
- name: Start Pacemaker and enable it at boot
  b2ct.cloud.systemd_service:
    name: pacemaker
    enabled: true
    state: started
  when: not ansible_check_mode or __cluster_program.stat.exists

- name: Check that SBD runs
  ansible.builtin.include_tasks: sbd_check.yml
  when:
    - cluster_sbd_disks | length > 0
    - not ansible_check_mode

# Pacemaker places resources only on members that Corosync knows.
- name: Reload Corosync's configuration now
  ansible.builtin.meta: flush_handlers
