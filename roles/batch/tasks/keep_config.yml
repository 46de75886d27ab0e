---
# The handlers put it back if slurmctld does not start with the new one.
- name: Keep the configuration that slurmctld runs with
  ansible.builtin.command:
    argv:
      - python3
      - -I
      - "-"
      - keep
      - slurmctld=/etc/slurm/slurm.conf,/etc/slurm/cgroup.conf,/etc/systemd/system/slurmctld.service.d/b2ct.conf
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  changed_when: false  # the copy lasts only until the restart
  when: not ansible_check_mode
