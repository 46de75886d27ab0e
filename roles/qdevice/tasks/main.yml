---
- name: Install the quorum device
  ansible.builtin.include_tasks: install.yml

- name: Set up the arbitrator
  ansible.builtin.include_tasks: arbitrator.yml
  when: __qdevice_is_arbitrator and not (ansible_check_mode and __qdevice_installed is changed)

- name: Connect the members
  ansible.builtin.include_tasks: member.yml
  when: not __qdevice_is_arbitrator and not (ansible_check_mode and __qdevice_installed is changed)
