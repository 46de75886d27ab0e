---
- name: Leave the deployment to tests/test_two_sites.py, which writes the sites first
  hosts: localhost
  gather_facts: false
  tasks: []
