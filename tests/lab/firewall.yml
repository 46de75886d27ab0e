---
# The other parts of the role base are tested elsewhere, and take minutes in the lab.
- name: Set up only the firewall
  hosts: "{{ firewalled }}"
  become: true
  gather_facts: false
  tasks:
    - name: Load the site's rules
      ansible.builtin.include_role:
        name: b2ct.cloud.base
        tasks_from: nftables.yml
