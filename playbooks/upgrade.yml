---
# Two steps of `b2ct upgrade`, which runs each by its tag. They are of no use alone.
- name: Set up the repository of the new release line
  hosts: "{{ query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"
  become: true
  gather_subset: [min]
  tags: [never, upgrade_repository]
  tasks:
    - name: Set up the repository
      ansible.builtin.include_role:
        name: b2ct.cloud.opennebula_repository
      vars:
        opennebula_repository_check_line: false
        opennebula_repository_url: "{{ opennebula_frontend_repository | default(opennebula_node_repository) }}"
        opennebula_repository_gpg_key: "{{ opennebula_frontend_gpg_key | default(opennebula_node_gpg_key) }}"
        opennebula_repository_gpg_fingerprint: "{{ opennebula_frontend_gpg_fingerprint | default(opennebula_node_gpg_fingerprint) }}"
      when: opennebula_repository_url | length > 0

- name: Apply the site's settings while OpenNebula is stopped
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  gather_facts: false
  tags: [never, upgrade_settings]
  tasks:
    - name: Apply the settings
      ansible.builtin.import_role:
        name: b2ct.cloud.opennebula_frontend
        tasks_from: upgrade.yml
