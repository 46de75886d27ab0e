---
# Not an import of playbooks/site.yml: the inventory of the scenario has a host outside of the site.
- name: Deploy the site
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Run b2ct deploy
      ansible.builtin.command:
        argv: [b2ct, deploy, "{{ molecule_scenario_directory }}/inventory/site.yml", --full, --json]
      register: deploy
      changed_when: >-
        deploy.stdout is search('"status": "changed"')
