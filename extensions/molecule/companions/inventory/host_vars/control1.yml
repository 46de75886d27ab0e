---
# The key is a throw-away one of the tests, unless a repository is named.
opennebula_frontend_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/7.4/Debian/12"
opennebula_frontend_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_frontend_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
opennebula_frontend_password: not-a-real-password
opennebula_node_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/7.4/Debian/12"
opennebula_node_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_node_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
# Containers see the CPU of the host they run on.
opennebula_node_emulation: true
vault_opennebula_user_passwords: {ada: not-a-real-password}
vault_ec2_secrets: {ada: not-a-real-key-for-ec2}
vault_se01_key: not-a-real-host-key
# The real oned copies its drivers to a new host.
test_commands:
  - for one in fw bridge 802.1Q vxlan; do mkdir -p /var/tmp/one/vnm/$one/pre.d; done
