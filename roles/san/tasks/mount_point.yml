---
- name: Inspect the local directory under the mount
  b2ct.cloud.query:
    argv: "{{ __san_mount_point + ['show', san_mount, __san_type] }}"
  register: __san_local

# Otherwise a member without the mount would store images and VMs on its own disk.
- name: Deny OpenNebula access to the local directory
  ansible.builtin.command:
    argv: "{{ __san_mount_point + ['protect', san_mount, __san_type] }}"
  changed_when: true  # only if it is open
  when: __san_local.stdout_lines[0] != 'protected' and not ansible_check_mode

- name: Report that the local directory would be closed to OpenNebula
  ansible.builtin.debug:
    msg: Only root could use {{ san_mount }} while the shared file system is not mounted.
  changed_when: true  # it stands in for the task above
  when: __san_local.stdout_lines[0] != 'protected' and ansible_check_mode
