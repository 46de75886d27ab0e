---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Connect this node to the network of VMs
  ansible.builtin.include_tasks: bridge.yml

- name: Set up the gateway
  ansible.builtin.include_tasks: gateway.yml
  when: vm_network_gateway | length > 0
