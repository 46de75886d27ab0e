---
- name: Check the variables
  b2ct.cloud.check_variables:
    role: san
  tags: [variables]
