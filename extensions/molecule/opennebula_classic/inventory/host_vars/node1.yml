---
# The key is a throw-away one of the tests, unless a repository is named.
opennebula_node_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/6.10/Debian/12"
opennebula_node_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_node_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
# Containers see the CPU of the host they run on.
opennebula_node_emulation: true
