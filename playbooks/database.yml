---
# Another first control node would get an empty database.
- name: Refuse a change of the first control node
  hosts: "{{ query('b2ct.cloud.nodes', 'database') }}"
  become: true
  gather_facts: false
  tags: [database]
  vars:
    b2ct_guard: true  # b2ct deploy skips this play
  tasks:
    - name: Look for the site CA
      ansible.builtin.include_role:
        name: b2ct.cloud.tls
        tasks_from: protect.yml
        rolespec_validate: false
      when: query('b2ct.cloud.nodes', 'control') | length > 1

- name: Set up the database of OpenNebula
  hosts: "{{ query('b2ct.cloud.nodes', 'database') }}"
  become: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  gather_subset: [min]
  tags: [database]
  roles:
    - role: b2ct.cloud.mariadb

- name: Let the HA pair manage the installed services
  hosts: "{{ query('b2ct.cloud.nodes', 'pair_pacemaker') }}"
  become: true
  gather_subset: [min]
  tags: [database]
  roles:
    - role: b2ct.cloud.pair_pacemaker
      tags: [pair_pacemaker]
