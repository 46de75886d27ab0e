---
# Molecule also runs this after a failed step.
- name: Remove the containers
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Remove the containers and the network that have the scenario's label
      ansible.builtin.command:
        argv: ["{{ ansible_playbook_python }}", -m, tests.containers.steps, destroy]
        chdir: "{{ playbook_dir }}/../../.."
      changed_when: true
