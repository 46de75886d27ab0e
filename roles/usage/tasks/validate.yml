---
- name: Require the package opennebula
  ansible.builtin.wait_for:
    path: /etc/one/oned.conf
    timeout: 3
    msg: The package opennebula is not installed. Run the role opennebula_frontend first.
  when: not ansible_check_mode
