---
- name: Check every node before anything is changed
  hosts: all
  # It tells what is wrong from the answers of ssh and sudo, which Mitogen hides. b2ct uses Mitogen where it has seen that work.
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tags: [precheck]
  roles:
    - role: b2ct.cloud.precheck
