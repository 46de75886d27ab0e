---
- name: Check the settings
  ansible.builtin.include_tasks: validate.yml

- name: Write kernel parameters
  ansible.builtin.include_tasks: kernel.yml

- name: Set up the VIPs of a real server
  ansible.builtin.include_tasks: real_server.yml
  when: lvs_held_addresses | length > 0

- name: Remove the VIPs of a real server
  ansible.builtin.include_tasks: real_server_remove.yml
  when: lvs_held_addresses | length == 0

- name: Set up the director
  ansible.builtin.include_tasks: director.yml
  when: lvs_director

- name: Stop being a director
  ansible.builtin.include_tasks: director_remove.yml
  when: not lvs_director
