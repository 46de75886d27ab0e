---
- name: Check the variables
  b2ct.cloud.check_variables:
    role: fence
  tags: [variables]

- name: Install the fence agents
  ansible.builtin.import_tasks: agents.yml

- name: Write the fence devices of each node
  ansible.builtin.import_tasks: devices.yml
