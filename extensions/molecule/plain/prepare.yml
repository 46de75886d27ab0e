---
- name: Require a session
  ansible.builtin.import_playbook: ../shared/session.yml

- name: Prepare as for the first tutorial
  ansible.builtin.import_playbook: ../first_cloud/prepare.yml

- name: Make the other containers like servers
  hosts: cache:bare
  become: true
  gather_facts: false
  tasks:
    - name: Hide the limits of a container
      ansible.builtin.script: ../first_cloud/files/like-a-server
      changed_when: true
