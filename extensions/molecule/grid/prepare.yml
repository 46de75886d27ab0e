---
- name: Start the cloud
  ansible.builtin.import_playbook: ../batch/prepare.yml

- name: Set up the organisation
  ansible.builtin.import_playbook: organisation.yml

- name: Trust the token issuer, as site.trust would
  hosts: control
  become: true
  gather_facts: false
  tasks:
    - name: Add its certificate
      ansible.builtin.shell:
        cmd: cat >/usr/local/share/ca-certificates/iam.crt && update-ca-certificates
        stdin: "{{ hostvars['organisation'].issuer.stdout }}"
      changed_when: true
