---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - ec2_users is subset(ec2_secrets | list)
      - ec2_users is subset(ec2_passwords | list)
    quiet: true
    fail_msg: >-
      Each of ec2_users needs an entry in ec2_secrets and in ec2_passwords.

- name: Require the package opennebula
  ansible.builtin.wait_for:
    path: /etc/one/oned.conf
    timeout: 3
    msg: The package opennebula is not installed. Run the role opennebula_frontend first.
  when: not ansible_check_mode
