---
# Containers take packages from where their image does, and see the host's CPU.
precheck_repositories: []
precheck_names: []
precheck_virtualization: false
# The key is a throw-away one of the tests, unless a repository is named.
opennebula_frontend_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/7.0/Debian/12"
opennebula_frontend_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_frontend_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
opennebula_frontend_password: not-a-real-password
# The containers' hard limit of open files is lower than what MariaDB's unit asks for.
test_commands:
  - mkdir -p /etc/systemd/system/mariadb.service.d
  - printf '[Service]\nLimitNOFILE=16384\n' >/etc/systemd/system/mariadb.service.d/test.conf
test_options: ["--tmpfs=/var/spool/squid:size=1536m,mode=0755", --security-opt=unmask=/proc/sys]
# b2ct-metrics keeps only this one, to read oneadmin's login; podman does not give it by default.
test_capabilities: [DAC_READ_SEARCH]
