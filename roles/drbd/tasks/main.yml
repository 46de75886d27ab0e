---
- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Compare the settings with what is deployed
  ansible.builtin.include_tasks: protect.yml

- name: Install DRBD
  ansible.builtin.include_tasks: install.yml

- name: Share the pair's secret
  ansible.builtin.include_tasks: secret.yml

- name: Configure the volumes
  ansible.builtin.include_tasks: configure.yml

- name: Prepare the volumes
  ansible.builtin.include_tasks: metadata.yml
  when: __drbd_installed.stat.exists

- name: Connect the copies
  ansible.builtin.include_tasks: connect.yml
  when: __drbd_installed.stat.exists

- name: Initialize new volumes from the first node
  ansible.builtin.include_tasks: initialize.yml
  when:
    - __drbd_installed.stat.exists
    - drbd_nodes[0].host == inventory_hostname
