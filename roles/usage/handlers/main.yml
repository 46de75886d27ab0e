---
- name: Copy the probe for CPU time to the hypervisors
  ansible.builtin.command:
    argv: [runuser, -u, oneadmin, --, onehost, sync, --force]
    chdir: /var/lib/one
  register: __usage_synced
  changed_when: true  # --force copies it in any case
  failed_when: false  # one unreachable hypervisor must not end the stage; the next handler reports it
  when: __usage_active and not ansible_check_mode

- name: Report hypervisors that lack the probe for CPU time
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: not all hypervisors have the probe for CPU time; as oneadmin, repeat onehost sync --force
      ({{ (__usage_synced.stderr or __usage_synced.stdout).split() | join(' ') | truncate(200) }})
  listen: Copy the probe for CPU time to the hypervisors
  when: __usage_synced.rc | default(0) != 0
  tags: [unfinished]
