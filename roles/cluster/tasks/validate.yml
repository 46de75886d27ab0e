---
- name: Check the variables
  b2ct.cloud.check_variables:
    role: cluster
  tags: [variables]
