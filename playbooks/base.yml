---
# Check first: the base role would move the CA's port in the firewalls before the tls role could refuse the change.
- name: Refuse a change of the first control node
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  become: true
  gather_facts: false
  tags: [base]
  vars:
    b2ct_guard: true  # b2ct deploy skips this play
  tasks:
    - name: Look for the site CA
      ansible.builtin.include_role:
        name: b2ct.cloud.tls
        tasks_from: protect.yml
        rolespec_validate: false
      when: query('b2ct.cloud.nodes', 'control') | length > 1

- name: Refuse to cut off VMs unasked
  hosts: "{{ query('b2ct.cloud.nodes', 'hypervisor') }}"
  ignore_unreachable: true  # or a site's only hypervisor would end the run for the control nodes
  become: true
  gather_facts: false
  tags: [base]
  vars:
    b2ct_guard: true
  tasks:
    - name: Ask all hypervisors
      ansible.builtin.include_role:
        name: b2ct.cloud.opennebula_node
        tasks_from: protect_site.yml
        rolespec_validate: false

- name: Set up the base of every node
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  tags: [base]
  roles:
    - role: b2ct.cloud.base
    - role: b2ct.cloud.tls
      tags: [tls]
    - role: b2ct.cloud.hardware
      tags: [hardware]
