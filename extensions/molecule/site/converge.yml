---
# Not an import of playbooks/site.yml: the inventory of the scenario has a host outside of the site.
- name: Deploy the site
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Run b2ct deploy
      ansible.builtin.command:
        argv: [python, -m, tests.containers.ordinary_admin, deploy, --full, --json]
        chdir: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
      register: deploy
      changed_when: >-
        deploy.stdout is search('"status": "changed"')
