---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Keep the working configuration
  ansible.builtin.import_tasks: keep_config.yml

- name: Install the packages
  ansible.builtin.import_tasks: install.yml

- name: Set up the accounts of the users
  ansible.builtin.include_tasks: users.yml

- name: Serve the home directories over NFS
  ansible.builtin.include_tasks: homes.yml
  when: batch_serve_homes

- name: Set up the programs that start worker VMs
  ansible.builtin.include_tasks: machines.yml
  # In check mode the accounts and the key of the packages may not exist yet.
  when: not (ansible_check_mode and __batch_installed is changed)

- name: Set up cloud bursting
  ansible.builtin.include_tasks: overflow.yml
  when:
    - batch_clouds | length > 0
    - not (ansible_check_mode and __batch_installed is changed)

- name: Set up the accounting that fair share needs
  ansible.builtin.include_tasks: accounting.yml
  when:
    - batch_shares | length > 0
    - not (ansible_check_mode and __batch_installed is changed)

- name: Configure and start the controller
  ansible.builtin.include_tasks: controller.yml
  when: not (ansible_check_mode and __batch_installed is changed)

- name: Share the workers between the groups
  ansible.builtin.include_tasks: shares.yml
  when:
    - batch_shares | length > 0
    - not (ansible_check_mode and __batch_installed is changed)
