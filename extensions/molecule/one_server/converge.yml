---
- name: Leave the deployment to tests/test_one_server.py, which writes the site first
  hosts: localhost
  gather_facts: false
  tasks: []
