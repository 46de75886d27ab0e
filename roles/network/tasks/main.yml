---
- name: Check the settings
  ansible.builtin.import_tasks: validate.yml
  when: network_managed

# ansible_host is set on a block. Set on an include, it would override the address that the task "Confirm over a new connection" sets for itself.
- name: Configure the network over the host's current address
  vars:
    ansible_host: "{{ __network_current_address }}"
  when: network_managed
  block:
    - name: Configure the network
      ansible.builtin.import_tasks: change.yml
