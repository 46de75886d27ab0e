---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - batch_pools | length > 0 or batch_clouds | length > 0
      - batch_pools | map(attribute='name') | list is subset(batch_passwords | list)
    quiet: true
    fail_msg: >-
      Set batch_pools, and the password of each pool in batch_passwords.
