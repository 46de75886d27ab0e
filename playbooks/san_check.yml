---
# The playbook of `b2ct san check`. It changes nothing.
- name: Inspect the disks of the SAN
  hosts: "{{ query('b2ct.cloud.nodes', 'san') }}"
  become: true
  gather_facts: false
  tags: [san_check]
  tasks:
    - name: Inspect the disks, and report what would be refused
      ansible.builtin.include_role:
        name: b2ct.cloud.san
        tasks_from: inspect.yml
