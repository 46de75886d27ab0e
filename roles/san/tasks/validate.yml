---
- name: Check the variables
  ansible.builtin.import_tasks: variables.yml

- name: Require the package pacemaker
  ansible.builtin.wait_for:
    path: /usr/sbin/cibadmin
    timeout: 3
    msg: The package pacemaker is not installed. Run the role cluster first.
  when: san_driver == 'gfs2' and not ansible_check_mode
