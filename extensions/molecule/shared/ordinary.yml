---
# The nodes' part of tests/support/ordinary.py. Import it last: afterwards, sudo asks for a password.
- name: Make the nodes ordinary servers
  hosts: all:!outside
  become: true
  gather_facts: false
  tasks:
    - name: Let a unit fail that the site does not need
      ansible.builtin.command:
        argv: [systemd-run, --unit=mcelog, /bin/false]
      changed_when: true

    - name: Give the admin a password
      ansible.builtin.command:
        argv: [chpasswd]
        stdin: "ada:it's a pa$$word"
      changed_when: true

    - name: Let sudo ask for it
      ansible.builtin.replace:
        path: /etc/sudoers.d/b2ct-ada
        regexp: "NOPASSWD: "
      when: test_sudo_asks | default(true)

    # A later run would find the open connection, and need no jump host.
    - name: Close the connection
      ansible.builtin.meta: reset_connection

- name: Put node2 behind a jump host
  hosts: localhost
  gather_facts: false
  tasks:
    # Only a session has a firewall of its own.
    - name: Refuse direct connections to it
      ansible.builtin.command:
        argv: [iptables, --append, OUTPUT, --destination, 10.89.0.22, --protocol, tcp, --jump, REJECT, --reject-with, tcp-reset]
      changed_when: true
      when: lookup('ansible.builtin.env', 'B2CT_SESSION') | length > 0
