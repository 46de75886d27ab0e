---
# Other scenarios import prepare.yml alone.
- name: Make the containers like servers
  ansible.builtin.import_playbook: prepare.yml

- name: Give the hypervisors the same firmware UUID
  hosts: hypervisor
  become: true
  gather_facts: false
  tasks:
    - name: Show it where libvirt looks
      ansible.builtin.script: same-uuid
      changed_when: true

- name: Make the world ordinary
  ansible.builtin.import_playbook: ../shared/ordinary.yml
  vars:
    # As after an installation. tests/test_ordinary_user.py makes it ask.
    test_sudo_asks: false
