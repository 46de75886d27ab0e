---
# The checks that `b2ct verify` runs on a real site, then the scenario's own tests.
- name: Verify
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Run the checks and the scenario's tests
      ansible.builtin.command:
        argv: [python, -m, tests.containers.verify, "{{ molecule_scenario_directory }}"]
        chdir: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
      register: run
      changed_when: false
      failed_when: run.rc != 0

    - name: Show what was verified
      ansible.builtin.debug:
        msg: "{{ run.stdout_lines }}"
