---
- name: Set up the ARC client, the token issuer and the ban list
  ansible.builtin.import_playbook: ../grid/organisation.yml

- name: Set up LDAP, a CA for users, mail, Nagios and a VPN peer
  hosts: organisation
  become: true
  gather_facts: false
  tasks:
    - name: Install the packages
      ansible.builtin.apt:
        name: [slapd, python3-aiosmtpd, nagios-nrpe-plugin, wireguard-go, wireguard-tools]
        install_recommends: false
        policy_rc_d: 101

    - name: Copy the settings of LDAP and the CA
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /srv/institute/
        mode: "0644"
      loop: [../opennebula_cloud/files/slapd.conf, ../opennebula_cloud/files/directory.ldif, ca.cnf]

    - name: Start the servers
      ansible.builtin.script:
        cmd: start-servers
        chdir: /srv/institute
        creates: /srv/institute/data
