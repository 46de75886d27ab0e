---
- name: Play the institute, with a directory and a revocation list
  hosts: control
  become: true
  gather_facts: false
  tasks:
    - name: Keep the package from starting its own slapd
      ansible.builtin.file:
        src: /dev/null
        dest: /etc/systemd/system/slapd.service
        state: link

    # OpenNebula's real packages bring Ruby and this library.
    - name: Install the directory and its client
      ansible.builtin.apt:
        name: [slapd, ruby, ruby-net-ldap]
        install_recommends: false
        cache_valid_time: 86400
        policy_rc_d: 101

    - name: Copy the institute's files
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /srv/institute/
        mode: "0644"
      loop: [slapd.conf, directory.ldif, users.crl]

    - name: Start the servers
      ansible.builtin.shell:
        cmd: |
          set -e
          mkdir data www
          cp users.crl www
          ln -s /etc/b2ct/tls/opennebula/fullchain.pem /etc/b2ct/tls/opennebula/key.pem .
          slapadd -f slapd.conf -l directory.ldif
          systemd-run --same-dir --unit institute-directory slapd -d 0 -f slapd.conf -h ldaps://{{ opennebula_frontend_address }}
          systemd-run --same-dir --unit institute-lists python3 -m http.server -b 127.0.0.1 -d www 8389
        chdir: /srv/institute
        creates: /srv/institute/data
