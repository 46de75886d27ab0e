---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - marketplace_url | length > 0
    quiet: true
    fail_msg: >-
      Set marketplace_url to the URL of the front-end.

- name: Require the package opennebula
  ansible.builtin.wait_for:
    path: /etc/one/oned.conf
    timeout: 3
    msg: The package opennebula is not installed. Run the role opennebula_frontend first.
  when: not ansible_check_mode
