---
- name: Leave the deployment to tests/test_plain.py
  hosts: localhost
  gather_facts: false
  tasks: []
