---
- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

# ansible_host is set on a block. Set on an include, it would override the address that the task "Confirm over a new connection" sets for itself.
- name: Configure the network over the host's current address
  vars:
    ansible_host: "{{ __network_current_address }}"
  block:
    - name: Configure the network
      ansible.builtin.import_tasks: change.yml
