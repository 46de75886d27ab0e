---
# `b2ct up` runs this where only root can log in, because the stage base closes that login.
- name: Create the admins' accounts
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  become: true
  gather_subset: [min]
  tasks:
    - name: Look for sudo
      ansible.builtin.stat:
        path: /usr/sbin/visudo
      register: admins_visudo

    - name: Install sudo
      ansible.builtin.package:
        name: sudo
        state: present
        # A new Debian server may have no package lists.
        update_cache: true
      when: not admins_visudo.stat.exists

    - name: Create the accounts, with their keys and sudo rights
      ansible.builtin.include_role:
        name: b2ct.cloud.base
        tasks_from: admins.yml
