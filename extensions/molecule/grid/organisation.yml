---
- name: Set up the ARC client and a token issuer
  hosts: organisation
  become: true
  gather_facts: false
  tasks:
    - name: Install the packages
      ansible.builtin.apt:
        name: [nordugrid-arc-client, python3-jwcrypto, curl]
        install_recommends: false

    - name: Install the issuer
      ansible.builtin.copy:
        src: issuer.py
        dest: /usr/local/bin/issuer
        owner: root
        group: root
        mode: "0755"

    - name: Start it
      ansible.builtin.command:
        argv: [issuer, start]
      register: issuer
      changed_when: true
