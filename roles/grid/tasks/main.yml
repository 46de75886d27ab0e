---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Install the packages
  ansible.builtin.import_tasks: install.yml

- name: Set up the CE
  when: not (ansible_check_mode and __grid_installed is changed)
  block:
    - name: Set up the accounts of the jobs
      ansible.builtin.import_tasks: accounts.yml

    - name: Follow the ban list
      ansible.builtin.include_tasks: ban_list.yml
      when: grid_ban_list | length > 0

    - name: Put nginx and the token check in front of ARC
      ansible.builtin.import_tasks: gate.yml

    - name: Configure and start ARC
      ansible.builtin.import_tasks: arc.yml
