---
# Molecule also runs this after a failed step, and outside a session. There, nothing has the label.
- name: Remove the containers
  hosts: localhost
  gather_facts: false
  vars:
    session: "{{ lookup('ansible.builtin.env', 'B2CT_SESSION') }}"
  tasks:
    - name: Remove the containers and the network that have the session's label
      ansible.builtin.command:
        argv: "{{ item }}"
      loop:
        - [podman, rm, --force, --time=0, --volumes, "--filter=label=b2ct.session={{ session }}"]
        - [podman, network, prune, --force, "--filter=label=b2ct.session={{ session }}"]
      changed_when: true
      when: session | length > 0
