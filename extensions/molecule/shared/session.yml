---
# For playbooks that call podman with fixed names. Outside a session, these could be the user's own.
- name: Require a session
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Refuse to use the user's podman
      ansible.builtin.assert:
        that: lookup('ansible.builtin.env', 'B2CT_SESSION') | length > 0
        quiet: true
        fail_msg: >-
          This scenario needs b2ct's test images and a private podman store. Run it with:
          make molecule SCENARIO={{ lookup('ansible.builtin.env', 'MOLECULE_SCENARIO_NAME', default='NAME') }}
