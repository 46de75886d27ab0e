---
- name: Leave the deployment to tests/test_appliances.py, which writes the site first
  hosts: localhost
  gather_facts: false
  tasks: []
