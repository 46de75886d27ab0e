---
- name: Install Slurm
  b2ct.cloud.package:
    name: "{{ __batch_packages }}"
  register: __batch_installed

- name: Set up the accounts of the users
  ansible.builtin.include_tasks: users.yml

- name: Serve the homes
  ansible.builtin.include_tasks: homes.yml
  when: batch_serve_homes

- name: Set up the programs that start machines
  ansible.builtin.include_tasks: machines.yml
  # In check mode the accounts and the key of the packages may not exist yet.
  when: not (ansible_check_mode and __batch_installed is changed)

- name: Configure and start the controller
  ansible.builtin.include_tasks: controller.yml
  when: not (ansible_check_mode and __batch_installed is changed)
