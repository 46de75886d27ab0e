---
- name: Refuse retired variables
  ansible.builtin.fail:
    msg: "{{ query('b2ct.cloud.retired_variables') }}"
  when: query('b2ct.cloud.retired_variables') | length > 0
  tags: [variables]

- name: Check the variables
  b2ct.cloud.check_variables:
    role: pair_pacemaker
  tags: [variables]

- name: Require the package pacemaker
  ansible.builtin.wait_for:
    path: /usr/sbin/cibadmin
    timeout: 3
    msg: The package pacemaker is not installed. Run the role cluster first.
  when: not ansible_check_mode
