---
- name: Check every node before anything is changed
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  # The role diagnoses problems from the output of ssh and sudo, which Mitogen hides. b2ct uses Mitogen only where it has seen it work.
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tags: [precheck]
  roles:
    - role: b2ct.cloud.precheck
