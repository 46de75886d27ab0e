---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - companion_name | length > 0
    quiet: true
    fail_msg: >-
      Set companion_name to the name of a node program, such as ban-list.
