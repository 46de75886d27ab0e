---
- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Compare the settings with what is deployed
  ansible.builtin.include_tasks: protect.yml

- name: Check that each node can fence the other
  ansible.builtin.include_tasks: fencing.yml

- name: Install Heartbeat
  ansible.builtin.include_tasks: install.yml

- name: Share the pair's key
  ansible.builtin.include_tasks: key.yml

- name: Install the programs that Heartbeat calls
  ansible.builtin.include_tasks: programs.yml

- name: Disable the units that Heartbeat starts
  ansible.builtin.include_tasks: units.yml

- name: Configure and start Heartbeat
  ansible.builtin.include_tasks: run.yml
