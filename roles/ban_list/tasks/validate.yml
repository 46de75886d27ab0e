---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - ban_list_url | length > 0
    quiet: true
    fail_msg: >-
      Set ban_list_url to the URL of the list.

- name: Require the package opennebula
  ansible.builtin.wait_for:
    path: /etc/one/oned.conf
    timeout: 3
    msg: The package opennebula is not installed. Run the role opennebula_frontend first.
  when: not ansible_check_mode
