---
# Containers take packages from where their image does, and see the host's CPU.
precheck_repositories: []
precheck_names: []
precheck_virtualization: false
# The key is a throw-away one of the tests, unless a repository is named.
opennebula_node_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/7.0/AlmaLinux/9/x86_64"
opennebula_node_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_node_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
# The EL-shaped repository has no EPEL.
opennebula_repository_epel: false
# Containers see the CPU of the host they run on.
opennebula_node_emulation: true
test_options: [--security-opt=unmask=/proc/sys]
